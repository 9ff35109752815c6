/** Reads the file URLs of flags and arguments, on every system. */
import { fileURLToPath } from "node:url";

/** Matches `file:///C:/`, and also `file://C:\`, which a script gets by putting `file://` before a path. */
const WITH_DRIVE = /^file:\/\/\/?[A-Za-z]:[/\\]/;
const THIS_SYSTEM = { isWindows: process.platform === "win32" };

/**
 * Takes the text after `file://` as the path, with any `%`, `?` and `#`, and takes other text as a plain path.
 * A URL with a Windows drive is decoded regardless, because its text is no path.
 */
export function literalPathOf(text: string, system = THIS_SYSTEM): string {
  if (system.isWindows && WITH_DRIVE.test(text)) return pathOfFileUrl(text, system);
  return text.replace(/^file:\/\/(?=\/)/, "");
}

/** Returns the path that a URL names. Throws a `URIError` that says how to mend the URL, without repeating it. */
export function pathOfFileUrl(url: string, { isWindows } = THIS_SYSTEM): string {
  const hasDrive = isWindows && WITH_DRIVE.test(url);
  if (!hasDrive && !url.startsWith("file:///")) {
    const form = isWindows ? "file:///C:/PATH" : "file:///PATH";
    throw new URIError(`a file URL needs three slashes and an absolute path: ${form}`);
  }
  if (/[?#]/.test(url)) {
    throw new URIError("a file URL has no query or fragment: write ? as %3F and # as %23");
  }
  try {
    return fileURLToPath(url, { windows: isWindows });
  } catch (cause) {
    const advice =
      isWindows && !hasDrive
        ? "a file URL needs a drive on Windows: file:///C:/PATH"
        : "the file URL is malformed: write % as %25";
    throw new URIError(advice, { cause });
  }
}
