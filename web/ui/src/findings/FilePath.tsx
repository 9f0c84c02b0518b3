// Shows where a finding is.

import { useQuery } from "@tanstack/react-query";

import type { Schemas } from "../api/client";
import { corporaQuery } from "../corpora/queries";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Text } from "../ui";

/** A stored file, or an archive member inside one. */
interface FileLocation {
  corpus: string;
  path: string;
  member?: { path: string[] } | null;
}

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
export function fileLink({ id, sha256, member }: Schemas["FindingSummary"]): string {
  return `/files/${member?.sha256 ?? sha256}?finding=${id}`;
}

/** Returns a file's path relative to its corpus, or the whole path if the corpus is unknown. */
export function useRelativePath({ corpus, path }: FileLocation): string {
  const { tenant } = useTenant();
  const { data } = useQuery({ ...corporaQuery(tenant), refetchInterval: false, staleTime: 60_000 });
  const url = data?.find(({ name }) => name === corpus)?.url;
  const root = url?.replace(/^file:\/\//, "").replace(/\/?$/, "/");
  return root && path.startsWith(root) ? path.slice(root.length) : path;
}

/** Returns the rest of a directory after the component that is the host's name, or after the host's collection. */
function belowHost(directory: string, host: string): string | undefined {
  const start = `/${directory}/`.indexOf(`/${host}/`);
  if (start >= 0) return directory.slice(start + host.length);
  // Collectors name an archive after its host.
  const [stored = "", ...inside] = directory.split(" › ");
  return inside.length > 0 && fileName(stored).includes(host) ? inside.join(" › ") : undefined;
}

interface FilePathProps {
  finding: FileLocation;
  /** Leaves out the archive member. */
  stored?: boolean;
  /** Leaves out the stored file around an archive member. */
  inArchive?: boolean;
  /** A host that is shown nearby. The directory is shortened to the part below that host's. */
  host?: string | null;
}

/** Shows a file's name and then its directory or archive, on one line. */
export function FilePath({ finding, stored, inArchive, host }: FilePathProps) {
  const path = useRelativePath(finding);
  const member = stored ? [] : finding.member?.path;
  const name = fileName(path, member);
  const whole = inArchive && member?.length ? member.join(" › ") : fullPath(path, member);
  const parent = whole.slice(0, -name.length).replace(/(\/| › )$/, "");
  const below = host ? belowHost(parent, host) : undefined;
  return (
    <span className="file-path">
      <Text value={name} truncate />
      {below === undefined ? (
        parent && <Text value={parent} truncate />
      ) : (
        <span className="truncate" title={visible(parent)}>
          <span className="file-path-host">
            <Text value={parent.slice(0, parent.length - below.length)} />
          </span>
          <Text value={below} />
        </span>
      )}
    </span>
  );
}

/** Names a finding in a notice. */
export function labelOf({ indicator, rule, path, member }: Schemas["FindingSummary"]): string {
  return `${indicator ?? rule} in ${fullPath(path, member?.path)}`;
}
