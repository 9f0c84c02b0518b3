// Decides which searches apply to a text. The server extracts the hashes.

import { classify, WRAP_MARKS } from "./value";

/** Maximum length of a text in a URL. Percent-encoded, it stays below the 8 KiB that proxies commonly accept. */
const MAX_URL_CHARS = 512;
/** The server's limit for a text. */
export const MAX_TEXT_BYTES = 4 << 20;
const MIN_PATH_BYTES = 3;
/** Fewer hex digits are not reported as a damaged hash. */
const MIN_HASH_DIGITS = 24;

export function fitsInUrl(text: string): boolean {
  return text.length <= MAX_URL_CHARS && !/[\r\n]/.test(text);
}

/** Returns whether the text is one hash, or a damaged one for which the server has a clear error. */
export function isOneHash(text: string): boolean {
  const { kind, text: digits } = classify(text);
  return kind !== "text" && kind !== "shortened" && digits.length >= MIN_HASH_DIGITS;
}

/** Returns whether a text has what may be a domain, an address, a URL, a file name or a rule, also if it is defanged. */
export function hasMoreThanHashes(text: string): boolean {
  return /\w(\.|[[({](\.|:|dot)[\])}])\w|\w::?\w+:\w|:\/\/|\bcondition\s?:/i.test(text);
}

/** Returns the searches for a trimmed text. Paths and rule names can contain hashes, so several may apply. */
export function searchesFor(text: string): { hashes: boolean; rules: boolean; paths: boolean } {
  if (!fitsInUrl(text)) return { hashes: true, rules: false, paths: false };
  const plain = text.replace(WRAP_MARKS, "");
  const hashes = isOneHash(text) || /[\da-f]{32}/i.test(plain);
  const onlyHashes = hashes && /^[\da-f\s,;]+$/i.test(plain);
  return {
    hashes,
    rules: !hashes || /^\w+$/.test(text),
    paths: !onlyHashes && new TextEncoder().encode(text).length >= MIN_PATH_BYTES,
  };
}
