/** Shows the dates of timestamps, in the browser's time zone. */
import type { JSX } from "preact";
import { dateOf, timestampsIn } from "./timestamps.ts";

const FORMAT = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });

function DateText({ date }: { readonly date: Date }): JSX.Element {
  return (
    <time class="hint" dateTime={date.toISOString()} title={date.toISOString()}>
      {FORMAT.format(date)}
    </time>
  );
}

/** A record's field in a table, with its date if it is a timestamp. */
export function Cell({
  field,
  text,
}: {
  readonly field: string;
  readonly text: string | undefined;
}): JSX.Element {
  const date = /^[\d.]+$/.test(text ?? "") ? dateOf(field, Number(text)) : undefined;
  return (
    <td class="cell">
      {text}
      {date !== undefined && <DateText date={date} />}
    </td>
  );
}

/** Lists the timestamps of a JSON text. */
export function Dates({ text }: { readonly text: string }): JSX.Element | null {
  const timestamps = timestampsIn(text);
  if (timestamps.length === 0) return null;
  return (
    <ul class="dates" aria-label="Timestamps">
      {timestamps.map(({ field, number, date }, position) => (
        <li key={position}>
          <code>{field === "" ? number : `${field}: ${number}`}</code>
          <DateText date={date} />
        </li>
      ))}
    </ul>
  );
}
