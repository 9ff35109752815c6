/** Reads the file URLs of flags and arguments, on every system. */
import { fileURLToPath } from "node:url";

/** Matches `file:///C:/`, and also `file://C:\`, which a script gets by putting `file://` before a path. */
const WITH_DRIVE = /^file:\/\/\/?[A-Za-z]:[/\\]/;

export interface FileUrlOptions {
  /**
   * Takes the text after `file://` as the path, with any `%`, `?` and `#`, and takes other text as a plain path.
   * A URL with a Windows drive is decoded regardless, because its text is no path.
   */
  readonly isLiteral?: boolean;
  /** Defaults to whether this process runs on Windows. */
  readonly isWindows?: boolean;
}

/** Returns the path that a URL names. Throws a `URIError` that says how to mend the URL, without repeating it. */
export function pathOfFileUrl(url: string, options: FileUrlOptions = {}): string {
  const { isLiteral = false, isWindows = process.platform === "win32" } = options;
  const hasDrive = isWindows && WITH_DRIVE.test(url);
  if (isLiteral && !hasDrive) return url.replace(/^file:\/\/(?=\/)/, "");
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
