// Describes revisions and the outcomes of polls.

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";

export function shortRevision(revision: string): string {
  return revision.slice(0, 12);
}

/** Describes what a revision had, as in "1,200 hashes from 1 file". */
export function describeRead({ files, hashes, rules }: Schemas["FeedReport"]): string {
  const parts = [hashes > 0 && plural(hashes, "hash", "hashes"), rules > 0 && plural(rules, "rule")];
  return `${parts.filter(Boolean).join(" and ")} from ${plural(files, "file")}`;
}

export function describePoll({ outcome, feed, disabled }: Schemas["FeedPoll"]): string {
  const text = {
    unchanged: "The source has no new rules",
    updated: `Deployed version ${feed.applied?.version}`,
    held: "The update is held",
    rejected: "The update was rejected",
  }[outcome];
  return disabled.length > 0 ? `${text}. ${plural(disabled.length, "rule is", "rules are")} disabled.` : text;
}
