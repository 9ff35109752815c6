/** The frame of a signed-in console: the navigation, notices about outages, and the current view. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { storePath } from "../../api/stores.ts";
import { isOutage } from "../../transport/signals.ts";
import { ActivityView } from "./activity/activity-view.tsx";
import { ChangesView } from "./changes/changes-view.tsx";
import { ClusterView } from "./cluster/cluster-view.tsx";
import { CollectionView } from "./collections/collection-view.tsx";
import { CollectionsView } from "./collections/collections-view.tsx";
import { FunctionView, FunctionsView } from "./functions/functions-view.tsx";
import { Question } from "./ui/dialogs.tsx";
import { Empty, IconButton, Loading, Problem, View } from "./ui/elements.tsx";
import { HealthLink } from "./cluster/health.tsx";
import { useLoaded } from "./ui/hooks.ts";
import { Brand } from "./ui/icons.tsx";
import { shown, textOfName } from "./key-name.ts";
import type { Drafts } from "./keys/key-pane.tsx";
import { KeysView } from "./keys/keys-view.tsx";
import { LocksView } from "./locks/locks-view.tsx";
import { Locality, Navigation } from "./navigation.tsx";
import { useMonitor } from "./cluster/monitor.ts";
import { OverviewView } from "./cluster/overview-view.tsx";
import { QueueView } from "./queues/queue-view.tsx";
import { QueuesView } from "./queues/queues-view.tsx";
import { QuotasView } from "./quotas/quotas-view.tsx";
import { apiPath, problemText } from "./session/session.ts";
import type { ConsoleSession } from "./session/session.ts";
import { ShortcutsDialog, useShortcuts } from "./shortcuts.tsx";
import { StoreChooser } from "./stores/store-chooser.tsx";
import { StoresView } from "./stores/stores-view.tsx";
import type { ThemeChoice } from "./ui/theme.ts";
import { VIEW_NAMES, useRoute } from "./views.ts";
import type { ViewName } from "./views.ts";

interface ShellProps extends ThemeChoice {
  /** Another session needs another instance of the component. */
  readonly session: ConsoleSession;
  readonly onSignOut: () => void;
  /** Called when the page's URL has become another store's. */
  readonly onMoved: () => void;
}

/** A way of leaving the session, which waits for the user to confirm the loss of drafts. */
interface Departure {
  readonly title: string;
  readonly go: () => void;
}

export function Shell({ session, theme, cycle, onSignOut, onMoved }: ShellProps): JSX.Element {
  const { view, selected } = useRoute();
  const showsHealth = view === "overview" || view === "cluster";
  const monitored = useMonitor(session, showsHealth);
  const revision = monitored.cluster?.status.header.revision ?? 0;
  const [drafts] = useState<Drafts>(() => new Map());
  const [departure, setDeparture] = useState<Departure>();
  const [isHelping, setHelping] = useState(false);
  useShortcuts(() => setHelping(true));
  useEffect(() => {
    const warn = (event: BeforeUnloadEvent): void => {
      if (drafts.size > 0) event.preventDefault();
    };
    window.addEventListener("beforeunload", warn);
    return () => window.removeEventListener("beforeunload", warn);
  }, []);
  const depart = (title: string, go: () => void): void =>
    drafts.size === 0 ? go() : setDeparture({ title, go });
  const move = (path: string, how: "pushState" | "replaceState"): void =>
    depart("Switch stores", () => {
      history[how](null, "", location.origin + path);
      onMoved();
    });
  // The browser's history may lead to another store. The URL names this one until the session ends.
  useEffect(() => {
    const follow = (): void => {
      if (apiPath() === session.path) return;
      const wanted = location.pathname + location.hash;
      history.replaceState(null, "", `${location.origin}${session.path}/console${location.hash}`);
      move(wanted, "replaceState");
    };
    window.addEventListener("popstate", follow);
    follow();
    return () => window.removeEventListener("popstate", follow);
  }, []);
  const { storeName } = session;
  // A store's first revision is 1, so a later one shows that it exists.
  const isUnwritten = storeName !== undefined && revision === 1;
  const { value: listed, error: unlisted } = useLoaded(
    () => session.stores({ prefix: storeName, limit: 1, usage: false }),
    [isUnwritten],
  );
  const isMissing = isUnwritten && listed !== undefined && listed.stores[0]?.name !== storeName;
  const consoleOf = (name: string | undefined, shownView: ViewName): string =>
    `${session.rootPath}${storePath(name)}/console#/${shownView}`;
  const openStore = (name: string | undefined, shownView: ViewName): void => {
    if (name === storeName) location.hash = `#/${shownView}`;
    else move(consoleOf(name, shownView), "pushState");
  };
  const leaveDeleted = (): void => {
    drafts.clear();
    move(consoleOf(undefined, "stores"), "replaceState");
  };

  const views: Record<ViewName, JSX.Element> = {
    overview: <OverviewView session={session} monitored={monitored} />,
    keys: <KeysView session={session} selected={selected} drafts={drafts} revision={revision} />,
    collections:
      selected === undefined ? (
        <CollectionsView session={session} />
      ) : (
        <CollectionView key={selected} session={session} place={textOfName(selected)} />
      ),
    functions:
      selected === undefined ? (
        <FunctionsView session={session} />
      ) : (
        <FunctionView key={selected} session={session} name={textOfName(selected)} />
      ),
    changes: <ChangesView session={session} />,
    queues:
      selected === undefined ? (
        <QueuesView session={session} />
      ) : (
        <QueueView key={selected} session={session} name={selected} />
      ),
    locks: <LocksView session={session} />,
    quotas: <QuotasView session={session} />,
    activity: <ActivityView session={session} />,
    cluster: <ClusterView monitored={monitored} />,
    stores:
      listed === undefined ? (
        <View title="Stores">
          {unlisted === undefined ? (
            <Loading />
          ) : isOutage(unlisted) ? (
            <Problem text={problemText(unlisted, "list the stores")} />
          ) : (
            <Empty icon="stores" title="There is one store">
              Only a serverless deployment has named stores.
            </Empty>
          )}
        </View>
      ) : (
        <StoresView
          session={session}
          onOpen={(name) => openStore(name, "keys")}
          onGone={leaveDeleted}
        />
      ),
  };
  const { user, token } = session.credentials;
  const isCutOff = monitored.error !== undefined && !monitored.isDenied;
  return (
    <div class="shell">
      <button type="button" class="skip" onClick={() => document.querySelector("main")?.focus()}>
        Skip to the content
      </button>
      <header class="top">
        <Brand />
        {listed !== undefined && (
          <StoreChooser session={session} onChoose={(name) => openStore(name, view)} />
        )}
      </header>
      <Navigation
        names={VIEW_NAMES.filter((name) => name !== "stores" || listed !== undefined)}
        current={view}
      />
      <footer class="tools">
        <HealthLink monitored={monitored} />
        <IconButton icon={theme} label={`Theme: ${theme}`} onClick={cycle} />
        <IconButton icon="keyboard" label="Keyboard shortcuts" onClick={() => setHelping(true)} />
        {(user !== undefined || token !== undefined) && (
          <IconButton
            icon="leave"
            label={user === undefined ? "Sign out" : `Sign out ${user}`}
            onClick={() => depart("Sign out", onSignOut)}
          />
        )}
      </footer>
      <div class="content">
        <Locality monitored={monitored} />
        {!showsHealth && isCutOff && (
          <Problem text="The server doesn't respond. The console keeps trying." />
        )}
        {!showsHealth && !isCutOff && !session.hasLeader && (
          <Problem text="The cluster has no leader. You see what this member knows, which may be old. Saving waits until there is a leader." />
        )}
        {isMissing && (
          <p class="notice">This store doesn't exist yet. The first write creates it.</p>
        )}
        {views[view]}
      </div>
      {isHelping && <ShortcutsDialog onClose={() => setHelping(false)} />}
      {departure !== undefined && (
        <Question
          text={`${departure.title}?`}
          details={`What you have typed and not saved is lost: ${[...drafts.keys()].map(shown).join(", ")}`}
          yes={departure.title}
          onAnswer={(isYes) => {
            setDeparture(undefined);
            if (isYes) departure.go();
          }}
        />
      )}
    </div>
  );
}
