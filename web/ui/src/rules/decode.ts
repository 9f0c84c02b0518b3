// Decodes rule files and hash lists as editors, spreadsheets and shells save them.

import { isPlainList } from "./hashList";

/** Formats that may be text, but that only the server can read. */
const DOCUMENT_NAME = /\.(pdf|x?html?|eml|mbox|mht(ml)?)$/i;
const DOCUMENT_START = /^\s*(%PDF-|<|(Received|Return-Path|Delivered-To|MIME-Version):)/i;
/** The number of bytes that identify a document. */
const START_BYTES = 4096;

/** Returns whether a file is compressed or a document, and so must be sent to the server. */
export async function isDocument(file: File): Promise<boolean> {
  const start = decodeText(await readBytes(new File([file.slice(0, START_BYTES)], file.name)));
  return start === undefined || DOCUMENT_START.test(start) || DOCUMENT_NAME.test(file.name);
}

export async function readBytes(file: File): Promise<Uint8Array> {
  const content = await file.arrayBuffer().catch(() => {
    throw new Error(`"${file.name}" cannot be read. If it is a folder, choose the files in it.`);
  });
  return new Uint8Array(content);
}

/** Returns the text of a file, with U+FFFD for invalid bytes, or undefined if it is not text. */
export function decodeText(bytes: Uint8Array): string | undefined {
  const text = new TextDecoder(detectEncoding(bytes)).decode(bytes);
  return text.includes("\0") ? undefined : text;
}

/** Returns the text of a file, or undefined if it is not text, or has rules with bytes that are invalid. */
export function decodeSource(bytes: Uint8Array): string | undefined {
  const text = decodeText(bytes);
  if (text === undefined) return undefined;
  // Replacing invalid bytes would change what a rule's patterns match. In a list, it changes only descriptions.
  return !text.includes("\ufffd") || isPlainList(text) || isValid(bytes) ? text : undefined;
}

/** Detects UTF-16 by its byte order mark or by 2 ASCII characters, as the server does. */
function detectEncoding([a, b, c, d]: Uint8Array): string {
  if ((a === 0xff && b === 0xfe) || (a && b === 0 && c && d === 0)) return "utf-16le";
  if ((a === 0xfe && b === 0xff) || (a === 0 && b && c === 0 && d)) return "utf-16be";
  return "utf-8";
}

function isValid(bytes: Uint8Array): boolean {
  try {
    new TextDecoder(detectEncoding(bytes), { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}
