/** The user's channels, and the open one with its pages of messages or a search's results. */
import { functionsOf } from "quorate/client";
import { useQuery, useStore } from "quorate/react";
import { useState } from "react";
import type { SyntheticEvent } from "react";
import type { functions } from "../worker/functions.ts";

const useApi = () => functionsOf<typeof functions, "json">(useStore());

export function Chat() {
  const api = useApi();
  const [id, setId] = useState("");
  const mine = useQuery(api.myChannels);
  const open = mine.value?.find((each) => each.id === id);
  return (
    <>
      <nav>
        {mine.value?.map((each) => (
          <button key={each.id} aria-current={each.id === id} onClick={() => setId(each.id)}>
            {each.title}
          </button>
        ))}
        <Field label="New channel" save={(title) => api.addChannel(title).then(setId)} />
        <Failure error={mine.error} />
      </nav>
      {open && <Channel key={id} id={id} title={open.title} guests={open.guests} />}
    </>
  );
}

function Channel({ id, title, guests }: { id: string; title: string; guests: string[] }) {
  const api = useApi();
  const [words, setWords] = useState("");
  const [failure, setFailure] = useState<Error | undefined>(undefined);
  const remove = (guest: string) =>
    api.setGuest(id, guest, false).then(() => setFailure(undefined), setFailure);
  const search = (event: SyntheticEvent<HTMLInputElement>) =>
    setWords(event.currentTarget.value.trim());
  return (
    <main>
      <header>
        <h1>{title}</h1>
        {guests.map((guest) => (
          <button key={guest} onClick={() => remove(guest)}>
            {guest} ×
          </button>
        ))}
        <Field label="Invite" save={(guest) => api.setGuest(id, guest, true)} />
        <input type="search" placeholder="Search" aria-label="Search" onInput={search} />
        <Failure error={failure} />
      </header>
      <section>{words ? <Results id={id} words={words} /> : <Page id={id} />}</section>
      <Field label="Message" save={(text) => api.send(id, text)} />
    </main>
  );
}

/** Each page is a live function. Its end is fixed before an older one is added, so no message falls between them. */
function Page({ id, cursor }: { id: string; cursor?: string }) {
  const [endCursor, setEndCursor] = useState<string | undefined>(undefined);
  const history = { query: useApi().history, keepPreviousValue: true };
  const { value, error } = useQuery(history, id, { cursor, endCursor });
  return (
    <>
      {value?.messages.map(messageView)}
      {endCursor && <Page id={id} cursor={endCursor} />}
      {!endCursor && value?.cursor && (
        <button onClick={() => setEndCursor(value.cursor)}>Older</button>
      )}
      <Failure error={error} />
    </>
  );
}

function Results({ id, words }: { id: string; words: string }) {
  const search = { query: useApi().search, keepPreviousValue: true };
  const { value, error } = useQuery(search, id, words);
  return (
    <>
      {value?.map(messageView)}
      {value?.length === 0 && <p>No message has these words.</p>}
      <Failure error={error} />
    </>
  );
}

function messageView({ number, author, text }: { number: number; author: string; text: string }) {
  return (
    <article key={number}>
      <b>{author}</b> <span>{text}</span>
    </article>
  );
}

/** The field is emptied at once, because the user types on during the call. If that fails, its text returns. */
function Field({ label, save }: { label: string; save: (text: string) => Promise<unknown> }) {
  const [failure, setFailure] = useState<Error | undefined>(undefined);
  const submit = (event: SyntheticEvent<HTMLFormElement>) => {
    event.preventDefault();
    const input = event.currentTarget.elements.namedItem("text") as HTMLInputElement;
    const text = input.value;
    input.value = "";
    setFailure(undefined);
    save(text).catch((error: Error) => {
      input.value ||= text;
      setFailure(error);
    });
  };
  return (
    <form onSubmit={submit}>
      <input name="text" placeholder={label} aria-label={label} autoComplete="off" required />
      <Failure error={failure} />
    </form>
  );
}

function Failure({ error }: { error: Error | undefined }) {
  return error && <p role="alert">{error.message}</p>;
}
