// Keeps the changes that have not been deployed.

import { useDraft } from "../lib/draft";
import type { Conventions } from "./conventions";
import type { Engine } from "./engine";
import type { Change } from "./sources";

/** A draft holds only the changed files, so it stays small and leaves other users' changes to other files intact. */
export interface Draft {
  name: string;
  /** The version that was current when editing began, or 0 for a new ruleset. */
  baseVersion: number;
  changes: Change[];
  /** The engine, if it differs from that of the deployed version. */
  engine?: Engine;
  /** The conventions, if they differ from those of the deployed version. */
  conventions?: Conventions;
}

/** Returns the tenant's drafts and a function that stores one. A draft without changes is discarded. */
export function useDrafts() {
  const [drafts = [], setDrafts] = useDraft<Draft[]>("rulesets");
  function store(draft: Draft) {
    const others = drafts.filter(({ name }) => name !== draft.name);
    setDrafts(draft.changes.length > 0 || draft.engine || draft.conventions ? [...others, draft] : others);
  }
  return [drafts, store] as const;
}
