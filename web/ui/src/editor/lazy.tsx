// Loads the editor bundle when an editor or a diff is first shown.

import "./editor.css";

import { useQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";

import { Query } from "../ui";
import type { DiffViewProps } from "./DiffView";
import type { SourceEditorProps } from "./SourceEditor";

function useBundle() {
  return useQuery({
    queryKey: ["editor"],
    queryFn: () =>
      import("./editor").catch(() => {
        throw new Error("The editor could not be downloaded. Reload the page; your draft is kept.");
      }),
    staleTime: Infinity,
    gcTime: Infinity,
  });
}

export function SourceEditor(props: Omit<SourceEditorProps, "takesFocus">) {
  const { cursor } = props;
  const query = useBundle();
  const isLoaded = query.data !== undefined;
  // A cursor is outdated if the user has focused something else while it waited for the bundle.
  const [outdated, setOutdated] = useState<typeof cursor>();
  useEffect(() => {
    if (isLoaded) return;
    const onFocus = () => setOutdated(cursor);
    document.addEventListener("focusin", onFocus);
    return () => document.removeEventListener("focusin", onFocus);
  }, [isLoaded, cursor]);
  return <Query query={query}>{(bundle) => <bundle.SourceEditor {...props} takesFocus={cursor !== outdated} />}</Query>;
}

export function DiffView(props: DiffViewProps) {
  return <Query query={useBundle()}>{(bundle) => <bundle.DiffView {...props} />}</Query>;
}
