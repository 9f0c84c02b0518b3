// Arranges the bytes around matches into the rows of a hex dump, or into blocks of text.

import type { Schemas } from "../api/client";

type Window = Schemas["MatchWindow"];

export const ROW_BYTES = 16;

/** Consecutive bytes of a file. */
export interface Block {
  offset: number;
  bytes: number[];
}

/** Consecutive bytes that are all inside or all outside a match. */
export interface Run {
  offset: number;
  matched: boolean;
  bytes: number[];
}

/** Joins the windows that overlap or touch, so that every byte is shown once. */
export function mergeWindows(windows: readonly Window[]): Block[] {
  const blocks: Block[] = [];
  for (const { offset, data_hex } of windows.toSorted((a, b) => a.offset - b.offset)) {
    const bytes = parseHex(data_hex);
    const last = blocks.at(-1);
    const overlap = last ? last.offset + last.bytes.length - offset : -1;
    if (last && overlap >= 0) last.bytes.push(...bytes.slice(overlap));
    else blocks.push({ offset, bytes });
  }
  return blocks;
}

export function splitRows({ offset, bytes }: Block, rowBytes: number): Block[] {
  return Array.from({ length: Math.ceil(bytes.length / rowBytes) }, (_, row) => ({
    offset: offset + row * rowBytes,
    bytes: bytes.slice(row * rowBytes, (row + 1) * rowBytes),
  }));
}

export function splitRuns({ offset, bytes }: Block, windows: readonly Window[]): Run[] {
  const runs: Run[] = [];
  bytes.forEach((byte, index) => {
    const at = offset + index;
    const matched = windows.some(
      ({ match_offset, match_length }) => at >= match_offset && at < match_offset + match_length,
    );
    const last = runs.at(-1);
    if (last?.matched === matched) last.bytes.push(byte);
    else runs.push({ offset: at, matched, bytes: [byte] });
  });
  return runs;
}

/** Returns the matches that start in a block. */
export function matchesIn({ offset, bytes }: Block, windows: readonly Window[]): Window[] {
  return windows.filter(({ match_offset }) => match_offset >= offset && match_offset < offset + bytes.length);
}

/** Names the patterns whose matches start in a block. */
export function patternsIn(block: Block, windows: readonly Window[]): string {
  const names = matchesIn(block, windows).map(({ pattern, xor_key }) =>
    xor_key === null ? pattern : `${pattern} (xor 0x${hex(xor_key)})`,
  );
  return [...new Set(names)].join(" ");
}

/** Returns the bytes of a match, as far as its window has them. */
export function matchedBytes({ offset, data_hex, match_offset, match_length }: Window): number[] {
  const start = match_offset - offset;
  return parseHex(data_hex).slice(start, start + match_length);
}

/** Returns whether a match is a string, which may be wide or XOR-encoded. */
export function isPrintableMatch(window: Window): boolean {
  const plain = matchedBytes(window).map((byte) => byte ^ (window.xor_key ?? 0));
  return plain.length >= 4 && narrow(plain).every(isPrintable);
}

export function parseHex(text: string): number[] {
  return (text.match(/../g) ?? []).map((pair) => parseInt(pair, 16));
}

export function hex(value: number, digits = 2): string {
  return value.toString(16).padStart(digits, "0");
}

const isPrintable = (byte: number) => byte >= 0x20 && byte < 0x7f;

/** Returns printable ASCII as it is, and a dot for any other byte. With `lines`, line breaks and tabs are kept. */
export function ascii(bytes: number[], lines = false): string {
  const keep = (byte: number) => isPrintable(byte) || (lines && (byte === 0x0a || byte === 0x09));
  return bytes.map((byte) => (keep(byte) ? String.fromCharCode(byte) : "·")).join("");
}

/** Removes the zero byte that follows each ASCII character in UTF-16LE. */
export function narrow(bytes: number[]): number[] {
  const isText = (byte = 0) => isPrintable(byte) || [0x09, 0x0a, 0x0d].includes(byte);
  return bytes.filter((byte, index) => byte !== 0 || !isText(bytes[index - 1]));
}

/** Returns printable ASCII as it is, and `\xNN` for any other byte. */
export function escapeBytes(bytes: number[]): string {
  return bytes.map((byte) => (isPrintable(byte) ? String.fromCharCode(byte) : `\\x${hex(byte)}`)).join("");
}
