// Groups the matches of a search for similar files by content.

import type { Schemas } from "../api/client";
import { urgency } from "../search/MatchFindings";

type Match = Schemas["SearchMatch"];

export interface Content {
  key: string;
  /** Null for a member if the worker runs an earlier release. */
  sha256: string | null;
  isSample: boolean;
  /** The indexes of the rule's strings that it has. Undefined if an archive had too many matches to tell. */
  shared: number[] | undefined;
  /** The place with the most severe finding comes first. Otherwise, stored files come before members. */
  places: [Match, ...Match[]];
}

/** Returns the samples, and then the other contents by their number of shared strings. */
export function groupByContent(matches: Match[], samples: string[]): Content[] {
  const contents = new Map<string, Content>();
  const places = matches.toSorted((a, b) => urgency(b) - urgency(a) || Number(!!a.member) - Number(!!b.member));
  for (const match of places) {
    const sha256 = match.member ? match.member_sha256 : match.sha256;
    const key = sha256 ?? `${match.sha256}!/${match.member}`;
    const shared = match.shared_strings ?? undefined;
    const content = contents.get(key);
    if (content) {
      content.places.push(match);
      content.shared ??= shared;
    } else {
      contents.set(key, { key, sha256, isSample: samples.includes(key), shared, places: [match] });
    }
  }
  const count = ({ shared }: Content) => shared?.length ?? 0;
  return [...contents.values()].sort((a, b) => Number(b.isSample) - Number(a.isSample) || count(b) - count(a));
}

export function countHosts(places: Match[]): number {
  return new Set(places.flatMap(({ host }) => host ?? [])).size;
}
