// Shows where a finding is.

import type { Schemas } from "../api/client";
import { Text } from "../ui";

type Finding = Schemas["FindingSummary"];

/** Joins a stored file's path and the names of the archive members inside it. */
export function fullPath(path: string, member: readonly string[] = []): string {
  return [path, ...member].join(" › ");
}

/** Returns the last component of a path, or of the innermost member's name. */
export function fileName(path: string, member: readonly string[] = []): string {
  const name = member.at(-1) ?? path;
  return name.slice(name.lastIndexOf("/") + 1) || name;
}

/** Returns the page of the content that matched, which is the archive member if there is one. */
export function fileLink({ id, sha256, member }: Finding): string {
  return `/files/${member?.sha256 ?? sha256}?finding=${id}`;
}

/** Shows a file's name and then its directory or archive, on one line. */
export function FilePath({ path, member }: { path: string; member?: readonly string[] }) {
  const name = fileName(path, member);
  const parent = fullPath(path, member)
    .slice(0, -name.length)
    .replace(/(\/| › )$/, "");
  return (
    <span className="file-path">
      <Text value={name} truncate />
      {parent && <Text value={parent} truncate />}
    </span>
  );
}
