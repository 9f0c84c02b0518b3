// Combines the deployed version of a ruleset with the user's draft.

import { useEffect, useMemo } from "react";

import type { Schemas } from "../api/client";
import type { Conventions } from "./conventions";
import { useDrafts } from "./drafts";
import type { Engine } from "./engine";
import { applyChanges, changesBetween, type Source } from "./sources";

export type Workspace = ReturnType<typeof useWorkspace>;

export function useWorkspace(deployed: Schemas["RulesetSources"]) {
  const { name, version } = deployed;
  const [drafts, store] = useDrafts();
  const draft = drafts.find((draft) => draft.name === name);
  const sources = useMemo(() => applyChanges(deployed.sources, draft?.changes ?? []), [deployed, draft]);
  const changes = useMemo(() => changesBetween(deployed.sources, sources), [deployed, sources]);
  const engine = draft?.engine ?? deployed.engine;
  const conventions = draft?.conventions ?? deployed.conventions;
  const changed = changes.length > 0 || engine !== deployed.engine || conventions !== deployed.conventions;
  const baseVersion = draft && changes.length > 0 ? draft.baseVersion : version;

  // A draft belongs to its tab, so the browser asks before closing it.
  useEffect(() => {
    if (!changed) return;
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [changed]);

  function replace(next: { sources: Source[]; engine: Engine; conventions: Conventions }) {
    store({
      name,
      baseVersion,
      changes: changesBetween(deployed.sources, next.sources),
      engine: next.engine === deployed.engine ? undefined : next.engine,
      conventions: next.conventions === deployed.conventions ? undefined : next.conventions,
    });
  }

  return {
    name,
    deployed,
    /** The files as the user sees them. */
    sources,
    changes,
    engine,
    conventions,
    /** True if the files, the engine or the conventions differ from the deployed version. */
    changed,
    baseVersion,
    /** True if a version was deployed after the user began to edit. */
    outdated: baseVersion !== version,
    replace,
    setSources: (sources: Source[]) => replace({ sources, engine, conventions }),
    setEngine: (engine: Engine) => replace({ sources, engine, conventions }),
    setConventions: (conventions: Conventions) => replace({ sources, engine, conventions }),
    discard: () => store({ name, baseVersion, changes: [] }),
  };
}
