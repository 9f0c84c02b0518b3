// Combines the deployed version of a ruleset with the user's draft.

import { useEffect, useMemo } from "react";

import type { Schemas } from "../api/client";
import { useDrafts } from "./drafts";
import { applyChanges, changesBetween, type Source } from "./sources";

export type Workspace = ReturnType<typeof useWorkspace>;

export function useWorkspace(deployed: Schemas["RulesetSources"]) {
  const { name, version } = deployed;
  const [drafts, store] = useDrafts();
  const draft = drafts.find((draft) => draft.name === name);
  const sources = useMemo(() => applyChanges(deployed.sources, draft?.changes ?? []), [deployed, draft]);
  const changes = useMemo(() => changesBetween(deployed.sources, sources), [deployed, sources]);
  const changed = changes.length > 0;
  const baseVersion = draft && changed ? draft.baseVersion : version;

  // A draft belongs to its tab, so the browser asks before closing it.
  useEffect(() => {
    if (!changed) return;
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [changed]);

  return {
    name,
    deployed,
    /** The files as the user sees them. */
    sources,
    changes,
    baseVersion,
    /** True if a version was deployed after the user began to edit. */
    outdated: baseVersion !== version,
    setSources: (next: Source[]) => store({ name, baseVersion, changes: changesBetween(deployed.sources, next) }),
    discard: () => store({ name, baseVersion, changes: [] }),
  };
}
