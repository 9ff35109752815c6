/** The sign-in form. */
import type { JSX, TargetedSubmitEvent } from "preact";
import { Problem } from "../ui/elements.tsx";
import { Brand } from "../ui/icons.tsx";
import type { Credentials } from "./session.ts";

interface SignInProps {
  /** The last attempt's error; empty before the first attempt. */
  readonly refusal: string;
  readonly onSignIn: (credentials: Credentials) => void;
}

export function SignIn({ refusal, onSignIn }: SignInProps): JSX.Element {
  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault();
    const data = new FormData(event.currentTarget);
    const given = (name: string): string => data.get(name) as string;
    const token = given("token");
    const user = given("user");
    const password = given("password");
    onSignIn(user === "" ? (token === "" ? {} : { token }) : { user, password });
  };
  return (
    <main class="sign-in">
      <Brand />
      <form class="card" onSubmit={submit}>
        {refusal !== "" && <Problem text={refusal} />}
        <label class="field">
          Token or secret
          <input name="token" type="password" autocomplete="off" autofocus />
        </label>
        <p class="divider">or a user of the cluster</p>
        <label class="field">
          User
          <input name="user" autocomplete="username" autocapitalize="off" />
        </label>
        <label class="field">
          Password
          <input name="password" type="password" autocomplete="current-password" />
        </label>
        <button type="submit" class="main">
          Sign in
        </button>
      </form>
      <p class="hint">
        An edge asks for a token or its secret. Members ask for a user or their secret. What you
        enter stays in this tab's memory.
      </p>
      <p class="hint">
        The secret is <code>QUORATE_SECRET</code>. On your own machine, it is in{" "}
        <code>.dev.vars</code> or <code>.env.local</code>, beside the store's wrangler
        configuration.
      </p>
    </main>
  );
}
