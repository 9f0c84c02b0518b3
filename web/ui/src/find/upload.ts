// Reads the lists and reports that the user chose or dropped.

import type { Schemas } from "../api/client";
import { formatBytes } from "../lib/format";
import { decodeText, isDocument, readBytes } from "../rules/decode";
import { MAX_TEXT_BYTES } from "./text";

/** UTF-16 takes twice the bytes that are sent, and 2 more for its byte order mark. */
const MAX_FILE_BYTES = 2 * MAX_TEXT_BYTES + 2;

type ReadDocument = (file: File) => Promise<Schemas["DocumentHashes"]>;

/**
 * Returns the text to look up for all files, and notes about what their documents left out. Fails if they are too
 * large, or if one is empty or cannot be read.
 */
export async function readLists(files: File[], readDocument: ReadDocument): Promise<{ text: string; notes: string[] }> {
  const texts: string[] = [];
  const notes: string[] = [];
  let bytes = 0;
  // The server limits a user's concurrent uploads.
  for (const file of files) {
    if (await isDocument(file)) {
      const { hashes, left_out, warnings } = await readDocument(file);
      const leftOut = left_out.length > 0 ? [`left out ${left_out.map((it) => it.description).join(", ")}`] : [];
      texts.push(hashes.join("\n"));
      notes.push(...[...warnings, ...leftOut].map((note) => `${file.name}: ${note}`));
      continue;
    }
    bytes += file.size;
    if (bytes > MAX_FILE_BYTES) {
      throw new Error(`A look-up takes at most ${formatBytes(MAX_TEXT_BYTES)} of text. Split the list.`);
    }
    texts.push(await readList(file));
  }
  return { text: texts.join("\n"), notes };
}

async function readList(file: File): Promise<string> {
  const text = decodeText(await readBytes(file))?.trim();
  if (text) return text;
  if (text === "") throw new Error(`"${file.name}" is empty.`);
  throw new Error(`"${file.name}" is not text. Save a list as text or CSV. To look up a sample, enter its hash.`);
}
