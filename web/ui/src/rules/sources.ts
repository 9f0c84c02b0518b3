// Compares, changes and reads sets of YARA files.

import type { Schemas } from "../api/client";
import { formatBytes } from "../lib/format";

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

/** Returns a file name with the extension that rule files need. */
export function sourcePath(name: string): string {
  return `${name.replace(EXTENSION, "")}${EXTENSION.exec(name)?.[0].toLowerCase() ?? ".yar"}`;
}

export function withoutExtension(path: string): string {
  return path.replace(/\.[^./]*$/, "");
}

/** Reads the files that the user chose or dropped. Fails if one of them is not UTF-8 text. */
export async function readSources(files: File[]): Promise<Source[]> {
  const bytes = files.reduce((sum, file) => sum + file.size, 0);
  if (bytes > MAX_BYTES) {
    throw new Error(
      `These files have ${formatBytes(bytes)}, but a ruleset can have at most ${formatBytes(MAX_BYTES)}.`,
    );
  }
  const sources = await Promise.all(
    files.map(async (file) => ({ path: sourcePath(file.name), text: await read(file) })),
  );
  if (new Set(sources.map(({ path }) => withoutExtension(path))).size < sources.length) {
    throw new Error("Two of these files have the same name. Rename one.");
  }
  return sources;
}

async function read(file: File): Promise<string> {
  const content = await file.arrayBuffer().catch(() => {
    throw new Error(`"${file.name}" cannot be read. If it is a folder, choose the files in it.`);
  });
  try {
    // Replacing invalid bytes would change what the patterns match.
    return new TextDecoder("utf-8", { fatal: true }).decode(content);
  } catch {
    throw new Error(`"${file.name}" is not UTF-8 text. Convert it, or add it with "dragnet rules push".`);
  }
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
