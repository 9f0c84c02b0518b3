// The parts of a receipt.

import { plural } from "../lib/format";
import type { Hunt } from "./queries";

export type Outcome = keyof Hunt["outcomes"];

/** The outcomes in the order of the bar. */
export const OUTCOMES: Record<Outcome, { label: string; meaning: string }> = {
  matched: { label: "Matched", meaning: "At least one rule matched these files." },
  clean: { label: "Clean", meaning: "No rule matches these files." },
  timed_out: {
    label: "Timed out",
    meaning: "The scan exceeded the time limit. Look for slow rules before you rescan.",
  },
  crashed: { label: "Crashed", meaning: "These files crashed the scanner." },
  too_large: {
    label: "Too large",
    meaning:
      "These files exceed the corpus's size limit. To scan them, raise “Largest file” in its settings, or “Largest container” for archives and disk images. Only the members of a container are scanned, so it can remain in this list.",
  },
  unreadable: { label: "Unreadable", meaning: "The workers could not read these files. Fix the cause, then rescan." },
  gone: { label: "Gone", meaning: "These files were deleted or changed before they were scanned." },
  abandoned: { label: "Abandoned", meaning: "The job that contained these files failed repeatedly." },
  pending: { label: "Pending", meaning: "These files have not been scanned with this version yet." },
};

export function outcomeLabel(outcome: string): string {
  return Object.entries(OUTCOMES).find(([key]) => key === outcome)?.[1].label ?? "Partly scanned";
}

/** Lists the reasons why a file was not fully scanned. */
export function describeCauses(causes: string[]): string {
  return causes.join(", ").replaceAll("_", " ");
}

/** Returns the outcomes that have files. Their counts add up to the hunt's files. */
export function receiptParts({ outcomes }: Hunt) {
  return (Object.keys(OUTCOMES) as Outcome[])
    .map((outcome) => ({ outcome, count: outcomes[outcome], label: OUTCOMES[outcome].label }))
    .filter(({ count }) => count > 0);
}

/** Returns the number of files whose scan failed or was skipped. */
export function exceptions({ files, outcomes }: Hunt): number {
  return files - outcomes.matched - outcomes.clean - outcomes.pending;
}

/** Returns the fraction of files that have an outcome with the current datasets, or that running jobs have scanned. */
export function progress({ files, outcomes, uncommitted_files, dataset_check, state }: Hunt): number {
  // A file can be both pending and unchecked.
  const remaining = Math.max(outcomes.pending - uncommitted_files, dataset_check.unchecked_files);
  return files > 0 ? 1 - remaining / files : Number(state === "caught_up");
}

/** Lists the directory entries that a listing skipped, by kind. */
export function describeSkipped(skipped: Hunt["skipped"]): string[] {
  return [
    skipped.unreadable > 0 && plural(skipped.unreadable, "unreadable entry", "unreadable entries"),
    skipped.symlinks > 0 && plural(skipped.symlinks, "symbolic link"),
    skipped.special > 0 && plural(skipped.special, "special file"),
    skipped.vanished > 0 && plural(skipped.vanished, "vanished entry", "vanished entries"),
    skipped.filtered > 0 && plural(skipped.filtered, "excluded file"),
  ].filter((text) => text !== false);
}
