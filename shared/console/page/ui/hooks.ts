/** Preact hooks that several views share. */
import { useCallback, useEffect, useReducer, useState } from "preact/hooks";
import { isOutage } from "../../../transport/signals.ts";

/** The wait before a load without an interval of its own is repeated after an outage. */
const RETRY_MILLISECONDS = 5000;

/** Returns a function that renders the component again, for state that is kept outside it. */
export function useRedraw(): () => void {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  return useCallback(() => redraw(undefined), []);
}

export interface Loaded<Value> {
  readonly value?: Value | undefined;
  readonly error?: unknown;
  readonly reload: () => void;
}

/**
 * Runs `load` when `inputs` change, every `everyMilliseconds`, and again after an outage. While the
 * page is hidden, a run waits until it is visible. After an error the last value stays. The signal
 * aborts when the result is no longer wanted.
 */
export function useLoaded<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  inputs: readonly unknown[],
  everyMilliseconds?: number,
): Loaded<Value> {
  const [state, setState] = useState<Omit<Loaded<Value>, "reload">>({});
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    const aborter = new AbortController();
    const { signal } = aborter;
    let timer: number | undefined;
    const run = async (): Promise<void> => {
      if (document.hidden) {
        document.addEventListener("visibilitychange", () => void run(), { once: true, signal });
        return;
      }
      let wait = everyMilliseconds;
      try {
        const value = await load(signal);
        if (!signal.aborted) setState({ value });
      } catch (error) {
        if (!signal.aborted) setState((before) => ({ ...before, error }));
        if (isOutage(error)) wait ??= RETRY_MILLISECONDS;
      }
      if (!signal.aborted && wait !== undefined) timer = window.setTimeout(run, wait);
    };
    void run();
    return () => {
      aborter.abort();
      window.clearTimeout(timer);
    };
  }, [...inputs, turn]);
  return { ...state, reload: useCallback(() => setTurn((count) => count + 1), []) };
}

interface FieldProps {
  readonly name: string;
  readonly value: string;
  readonly onInput: (event: { currentTarget: { value: string } }) => void;
}

/** Holds the texts of a form. `bind` returns the properties of one field's element. */
export function useFields<Fields extends Record<keyof Fields, string>>(
  initial: Fields,
): { readonly fields: Fields; readonly bind: (name: keyof Fields & string) => FieldProps } {
  const [fields, setFields] = useState(initial);
  const bind = (name: keyof Fields & string): FieldProps => ({
    name,
    value: fields[name],
    onInput: ({ currentTarget: { value } }) =>
      setFields((before) => ({ ...before, [name]: value })),
  });
  return { fields, bind };
}
