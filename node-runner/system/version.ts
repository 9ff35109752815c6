/** The versions that a member reports: Quorate's own, and that of the etcd API it implements. */
import { ETCD_VERSION } from "../../shared/api/versions.ts";

/** The version in `package.json`, which a bundled program can't read. A test keeps the two equal. */
export const QUORATE_VERSION: string = "0.6.0";

/** What `--version` prints; scripts look for its first line. */
export const VERSION_TEXT = `etcd Version: ${ETCD_VERSION}\nQuorate Version: ${QUORATE_VERSION}\n`;
