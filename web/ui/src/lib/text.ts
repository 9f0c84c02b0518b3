// Makes invisible characters in untrusted text visible, so that a name cannot pose as another one.

/** Matches control, bidirectional, zero-width and other invisible characters. */
const INVISIBLE = /([\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}])/u;
const SHORT_ESCAPES: Record<string, string> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

export interface TextPart {
  text: string;
  escaped: boolean;
}

/** Splits text into runs of visible characters and the escapes of invisible ones. */
export function textParts(value: string): TextPart[] {
  return value
    .split(INVISIBLE)
    .map((text, index) => (index % 2 ? { text: escape(text), escaped: true } : { text, escaped: false }))
    .filter((part) => part.text);
}

/** Returns the text with its invisible characters escaped, for labels and tooltips. */
export function visible(value: string): string {
  return textParts(value)
    .map((part) => part.text)
    .join("");
}

function escape(character: string): string {
  return SHORT_ESCAPES[character] ?? `\\u{${character.codePointAt(0)?.toString(16)}}`;
}
