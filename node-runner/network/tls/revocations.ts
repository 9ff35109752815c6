/**
 * Reads a certificate revocation list (--client-crl-file). It is read for each connection, since it
 * may change.
 */
// The X.509 library needs this polyfill to be loaded first.
import "reflect-metadata";
import { X509Crl } from "@peculiar/x509";
import { decodeSavedText } from "../../system/files/text-encoding.ts";
import { GivenFileError, readGiven } from "./pem-file.ts";

/** Returns the revoked serial numbers in lower-case hexadecimal. Throws `GivenFileError`. */
export function revokedSerials(flag: string, path: string): ReadonlySet<string> {
  const bytes = readGiven(flag, path);
  // The parser takes DER as bytes, and PEM as text.
  const { text } = decodeSavedText(bytes);
  try {
    const list = new X509Crl(text.includes("-----BEGIN") ? text : new Uint8Array(bytes));
    return new Set(list.entries.map((entry) => normalSerial(entry.serialNumber)));
  } catch (cause) {
    throw new GivenFileError(`${flag}: ${path} holds no revocation list in PEM or DER form`, {
      cause,
    });
  }
}

/** Strips leading zeros and lower-cases, since encoders differ in both. */
export function normalSerial(serial: string): string {
  return serial.toLowerCase().replace(/^0+(?=.)/, "");
}
