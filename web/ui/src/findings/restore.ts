// Sends the steps of an undo to the server, and describes the result.

import { api, type Schemas, unwrap } from "../api/client";
import { plural } from "../lib/format";

export type Step = Schemas["UndoStep"];

// The server accepts 100 steps and 1 MiB per request. A step takes at most about 370 kB.
const MAX_STEPS = 100;
const MAX_BYTES = 900_000;

/** Gives findings their earlier triage, and returns a message. `label` names the finding if there is only one. */
export async function restore(tenant: string, steps: Step[], label?: string): Promise<string> {
  let restored = 0;
  let changed = 0;
  let removed = 0;
  let keptSuppressions = 0;
  const skipped: Schemas["SkippedFinding"][] = [];
  for (const part of split(steps)) {
    const request = { params: { path: { tenant } }, body: { steps: part } };
    const response = await unwrap(api.POST("/tenants/{tenant}/findings/triage/undo", request));
    restored += response.restored;
    changed += response.changed.length;
    removed += response.removed_suppressions;
    keptSuppressions += response.kept_suppressions.length;
    for (const finding of response.skipped) skipped.push(finding);
  }
  let done = `Restored ${label ?? plural(restored, "finding")}`;
  if (removed > 0) done += `, and removed ${plural(removed, "suppression")}`;
  const hasEffect = restored > 0 || removed > 0;
  const reasons: string[] = [];
  if (skipped.length > 0) {
    const users = [...new Set(skipped.flatMap(({ user }) => user ?? []))].join(", ");
    reasons.push(`${users || "Another user"} changed ${label ?? plural(skipped.length, "finding")} after you`);
  }
  if (changed > 0) reasons.push(`${label ?? plural(changed, "finding")} stayed open for a new file version`);
  if (keptSuppressions > 0) reasons.push(`${plural(keptSuppressions, "suppression")} changed or relied on since`);
  if (reasons.length === 0) return hasEffect ? done : "That decision changed nothing";
  const kept = reasons.join("; ");
  return hasEffect ? `${done}. Not undone: ${kept}` : `Not undone: ${kept}`;
}

function split(steps: Step[]): Step[][] {
  const parts: Step[][] = [];
  let bytes = 0;
  for (const step of steps) {
    const size = new Blob([JSON.stringify(step)]).size;
    const last = parts.at(-1);
    if (last && last.length < MAX_STEPS && bytes + size <= MAX_BYTES) {
      last.push(step);
      bytes += size;
    } else {
      parts.push([step]);
      bytes = size;
    }
  }
  return parts;
}
