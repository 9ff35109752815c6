/**
 * Decodes files that people edit. Editors and shells save UTF-8 or UTF-16, in either byte order,
 * with or without a byte-order mark. The mark is stripped.
 */

/** `isLossy` means that some bytes were invalid in the encoding, and were replaced by U+FFFD. */
export interface SavedText {
  readonly text: string;
  readonly isLossy: boolean;
}

export function decodeSavedText(bytes: Uint8Array): SavedText {
  const encoding = encodingOf(bytes);
  try {
    return {
      text: new TextDecoder(encoding, { fatal: true, ignoreBOM: false }).decode(bytes),
      isLossy: false,
    };
  } catch {
    return { text: new TextDecoder(encoding).decode(bytes), isLossy: true };
  }
}

/** Transcodes streamed input to UTF-8. A UTF-8 byte-order mark is kept. */
export async function* savedPieces(
  input: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let isFirst = true;
  for await (const piece of input) {
    const encoding = isFirst ? encodingOf(piece) : "utf-8";
    if (encoding !== "utf-8") decoder = new TextDecoder(encoding);
    isFirst = false;
    yield decoder === undefined ? piece : Buffer.from(decoder.decode(piece, { stream: true }));
  }
}

/**
 * Without a mark, a zero byte in the first character reveals UTF-16: configurations start with
 * ASCII.
 */
function encodingOf([first, second]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  if (first === 0xfe && second === 0xff) return "utf-16be";
  if (first !== 0 && second === 0) return "utf-16le";
  return first === 0 && second !== undefined && second !== 0 ? "utf-16be" : "utf-8";
}
