// Classifies the value in a search box by its form. Every box uses this, so that all accept the same spellings.

import { SHORT_DIGITS } from "../lib/shortHash";

/** `text` is the value without the quotes and spaces around it. For all kinds but `text`, it is lowercase hex digits. */
export interface Value {
  /**
   * `shortened` is the start of a SHA-256 with an ellipsis or after `sha256:`. Other `digits` may be such a start too,
   * or a part of a path.
   */
  kind: "sha256" | "sha1" | "md5_or_id" | "shortened" | "digits" | "text";
  text: string;
}

/** Characters that web pages insert into long words, so that they can wrap. */
export const WRAP_MARKS = /\u00ad|\u200b|\u200c|\u2060/g;
const WHOLE_KINDS: Record<number, Value["kind"]> = { 32: "md5_or_id", 40: "sha1", 64: "sha256" };

export function classify(input: string): Value {
  const trimmed = input.trim();
  const text = /^["'`“‘]\s*([^\s"'`“”‘’]+)\s*["'`”’]$/.exec(trimmed)?.[1] ?? trimmed;
  const hash = /^(?:(md5|sha-?1|sha-?256)[:=]\s*)?([\da-f]{4,64})(…|\.{3})?$/.exec(
    text.replace(WRAP_MARKS, "").toLowerCase(),
  );
  const [, label, digits, ellipsis] = hash ?? [];
  if (!digits) return { kind: "text", text };
  const whole = WHOLE_KINDS[digits.length];
  if (whole !== "sha256" && (ellipsis || label?.endsWith("256"))) return { kind: "shortened", text: digits };
  if (whole) return { kind: whole, text: digits };
  return digits.length >= SHORT_DIGITS ? { kind: "digits", text: digits } : { kind: "text", text };
}
