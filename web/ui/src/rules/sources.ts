// Compares, changes and reads sets of YARA files.

import type { Schemas } from "../api/client";
import { formatBytes } from "../lib/format";
import { unusedName } from "../lib/names";
import { decodeSource, isDocument, readBytes } from "./decode";

export type Source = Schemas["RuleSource"];

/** The new text of a file, or null if the file was removed. */
export interface Change {
  path: string;
  text: string | null;
}

/** The text that the template's rule finds. */
export const MARKER = "harmless test marker";

const MAX_BYTES = 64 << 20;
const EXTENSION = /\.yara?$/i;
const LIST_EXTENSION = /(?<=.)\.(txt|csv|tsv)$/i;
const MAX_SUGGESTED_CHARS = 100;

/** Returns the changes that turn `before` into `after`, sorted by path. */
export function changesBetween(before: Source[], after: Source[]): Change[] {
  const [old, current] = [byPath(before), byPath(after)];
  const paths = [...new Set([...old.keys(), ...current.keys()])].sort();
  return paths.flatMap((path) =>
    old.get(path) === current.get(path) ? [] : { path, text: current.get(path) ?? null },
  );
}

/** Returns the files after the changes, sorted by path. */
export function applyChanges(sources: Source[], changes: Change[]): Source[] {
  const texts = byPath([...sources, ...changes]);
  return [...texts.keys()].sort().flatMap((path) => {
    const text = texts.get(path);
    return typeof text === "string" ? { path, text } : [];
  });
}

/** Adds files, each of which replaces the file with its namespace: `a.yara` replaces `a.yar`. */
export function addSources(sources: Source[], added: Source[]): Source[] {
  const namespaces = new Set(added.map(({ path }) => withoutExtension(path)));
  return applyChanges(
    sources.filter(({ path }) => !namespaces.has(withoutExtension(path))),
    added,
  );
}

export function byPath<T>(files: { path: string; text: T }[]): Map<string, T> {
  return new Map(files.map(({ path, text }) => [path, text]));
}

/** Returns a file name with the extension that rule files and hash lists need: `iocs.csv` becomes `iocs.yar`. */
export function sourcePath(name: string): string {
  const extension = EXTENSION.exec(name)?.[0].toLowerCase();
  return `${name.replace(extension ? EXTENSION : LIST_EXTENSION, "")}${extension ?? ".yar"}`;
}

/** Derives a valid path from any file name, in a namespace that none of the sources has. */
export function unusedPath(name: string, sources: Source[]): string {
  const safe = withoutExtension(sourcePath(name))
    .replace(/[^\w.-]+/g, "_")
    .replace(/^\.+/, "")
    .slice(0, MAX_SUGGESTED_CHARS);
  return `${unusedName(safe || "rules", new Set(sources.map(({ path }) => withoutExtension(path))))}.yar`;
}

export function withoutExtension(path: string): string {
  return path.replace(/\.[^./]*$/, "");
}

/**
 * Reads the rule files and hash lists that the user chose or dropped. Fails if one of them cannot be decoded.
 * `importFile` returns the text of a compressed file or a document.
 */
export async function readSources(files: File[], importFile: (file: File) => Promise<string>): Promise<Source[]> {
  const bytes = files.reduce((sum, file) => sum + file.size, 0);
  if (bytes > MAX_BYTES) {
    throw new Error(
      `These files have ${formatBytes(bytes)}, but a ruleset can have at most ${formatBytes(MAX_BYTES)}.`,
    );
  }
  const sources: Source[] = [];
  // The server limits a user's concurrent uploads.
  for (const file of files) {
    sources.push({ path: sourcePath(file.name), text: await ((await isDocument(file)) ? importFile : read)(file) });
  }
  if (new Set(sources.map(({ path }) => withoutExtension(path))).size < sources.length) {
    throw new Error("Two of these files have the same name. Rename one.");
  }
  return sources;
}

async function read(file: File): Promise<string> {
  const text = decodeSource(await readBytes(file));
  if (text !== undefined) return text;
  throw new Error(`"${file.name}" is not UTF-8 text. Convert it, or add it with "dragnet rules push".`);
}

/** Returns a first rule for a new ruleset. */
export function template(name: string): Source {
  const text = `rule ${name.replace(/\W/g, "_").replace(/^(?=\d)/, "_")}_marker
{
    meta:
        description = "Finds files that contain a marker"
        severity = "medium"
    strings:
        $text = "${MARKER}" ascii wide
    condition:
        filesize < 10MB and any of them
}
`;
  return { path: `${name}.yar`, text };
}
