/** Reads a whole file through the `Files` interface. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Files } from "./files.ts";

/** Throws if the file is absent. The result may be a view of `buffer`. */
export function readFile(files: Files, path: string, buffer?: Bytes): Bytes {
  const file = files.open(path, { create: false });
  try {
    return file.read(0, file.size(), buffer);
  } finally {
    file.close();
  }
}
