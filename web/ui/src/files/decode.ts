// Tells text from binary data, and decodes any part of a text file.

import type { Block } from "./dump";

/** `8-bit` is UTF-8, in which each invalid byte stands for its Latin-1 (Windows-1252) character. */
export type Encoding = "8-bit" | "utf-16le" | "utf-16be";

export interface Range {
  offset: number;
  length: number;
}

export interface Character extends Range {
  text: string;
  /** Whether the bytes may be part of a character that the edge of the block has cut. */
  isFragment: boolean;
}

/** Consecutive characters that are all inside or all outside a match. */
export interface TextRun {
  offset: number;
  matched: boolean;
  text: string;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const LATIN1 = new TextDecoder("windows-1252");
const MAX_FRAGMENT_BYTES = 3;

/** Matches the characters that are rare in text: most controls, and code points without a meaning. */
const UNUSUAL = /(?![\t\n\r\f])[\p{Cc}\p{Cs}\p{Co}\p{Cn}]/u;
/** The share of unusual characters that text may have. Random bytes have at least 13% in any encoding. */
const MAX_UNUSUAL = 0.04;

/** Returns the encoding of a part of a file, or undefined if it is not text. */
export function detectEncoding(block: Block): Encoding | undefined {
  const encoding = likelyEncoding(block);
  const characters = withoutCutEdges(decode(block, encoding), []);
  if (characters.some(({ text }) => text === "\0")) return undefined;
  const unusual = characters.filter(({ text }) => UNUSUAL.test(text)).length;
  // Even a short text may have one escape character.
  const limit = characters.length < 16 ? 0 : Math.ceil(characters.length * MAX_UNUSUAL);
  return unusual <= limit ? encoding : undefined;
}

function likelyEncoding(block: Block): Encoding {
  const { offset, bytes } = block;
  if (offset === 0 && bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (offset === 0 && bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  if (looksLikeUtf16(block, true)) return "utf-16le";
  if (looksLikeUtf16(block, false)) return "utf-16be";
  return "8-bit";
}

/** Zero bytes alone prove nothing, because a table of C strings also decodes as Chinese. */
function looksLikeUtf16(block: Block, isLittleEndian: boolean): boolean {
  const characters = decode16(block, isLittleEndian).map(({ text }) => text);
  if (/[\t\n\r -~]{4}/.test(characters.join(""))) return true;
  // Latin, Greek, Cyrillic, Hebrew and Arabic letters come before this code point.
  const alphabetic = characters.filter((text) => text < "\u0700").length;
  const spaces = characters.filter((text) => text === " ").length;
  return spaces >= 2 && alphabetic >= 0.9 * characters.length;
}

/** Returns the characters of a block. A byte order mark, and the CR of a CRLF, have no text. */
export function decode(block: Block, encoding: Encoding): Character[] {
  const characters = encoding === "8-bit" ? decode8(block) : decode16(block, encoding === "utf-16le");
  return characters.map((character, index) => {
    const isOrderMark = character.offset === 0 && character.text === "\ufeff";
    const endsLine = character.text === "\r" && characters[index + 1]?.text === "\n";
    return isOrderMark || endsLine ? { ...character, text: "" } : character;
  });
}

function decode8({ offset, bytes }: Block): Character[] {
  const characters: Character[] = [];
  for (let index = 0; index < bytes.length;) {
    const first = bytes[index] ?? 0;
    const expected = first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    const valid = first < 0x80 ? String.fromCharCode(first) : utf8(bytes.slice(index, index + expected));
    const length = valid ? expected : 1;
    const text = valid ?? LATIN1.decode(Uint8Array.of(first));
    characters.push({ offset: offset + index, length, text, isFragment: !valid });
    index += length;
  }
  return characters;
}

function utf8(sequence: number[]): string | undefined {
  // Exceptions are slow, so most Latin-1 bytes are ruled out first.
  if (sequence.slice(1).some((byte) => byte >> 6 !== 0b10)) return undefined;
  try {
    return UTF8.decode(Uint8Array.from(sequence));
  } catch {
    return undefined;
  }
}

function decode16({ offset, bytes }: Block, isLittleEndian: boolean): Character[] {
  const view = new DataView(Uint8Array.from(bytes).buffer);
  const unitAt = (index: number) =>
    index + 2 <= bytes.length ? String.fromCharCode(view.getUint16(index, isLittleEndian)) : "";
  const characters: Character[] = [];
  for (let index = offset % 2; index + 2 <= bytes.length;) {
    // Iterating over a string joins surrogate pairs.
    const [text = ""] = unitAt(index) + unitAt(index + 2);
    // A `wide` pattern matches big-endian text one byte late, so a character's place is that of its low byte.
    const start = offset + index + (isLittleEndian || text === "\ufeff" ? 0 : 1);
    characters.push({ offset: start, length: 2 * text.length - 1, text, isFragment: /\p{Cs}/u.test(text) });
    index += 2 * text.length;
  }
  return characters;
}

/** Removes the remains of characters that the edges of a block have cut, unless they matched. `size` is the file's. */
export function withoutCutEdges(characters: Character[], matches: readonly Range[], size?: number): Character[] {
  const isWhole = (character: Character) => !character.isFragment || overlapsAny(character, matches);
  const start = characters[0]?.offset === 0 ? 0 : characters.findIndex(isWhole);
  const count = characters.length;
  const last = characters.at(-1);
  const end = last && last.offset + last.length === size ? count : characters.findLastIndex(isWhole) + 1;
  return characters.slice(
    start >= 0 && start <= MAX_FRAGMENT_BYTES ? start : 0,
    count - end <= MAX_FRAGMENT_BYTES ? end : count,
  );
}

/** Joins characters into runs. A character is matched if any of its bytes is. */
export function markMatches(characters: Character[], matches: readonly Range[]): TextRun[] {
  const runs: TextRun[] = [];
  for (const character of characters) {
    const matched = overlapsAny(character, matches);
    const last = runs.at(-1);
    if (last?.matched === matched) last.text += character.text;
    else runs.push({ offset: character.offset, matched, text: character.text });
  }
  return runs;
}

export function overlapsAny({ offset, length }: Range, ranges: readonly Range[]): boolean {
  return ranges.some((range) => range.offset < offset + length && offset < range.offset + range.length);
}
