// Loads the editor bundle when an editor or a diff is first shown.

import "./editor.css";

import { useQuery } from "@tanstack/react-query";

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

export function SourceEditor(props: SourceEditorProps) {
  return <Query query={useBundle()}>{(bundle) => <bundle.SourceEditor {...props} />}</Query>;
}

export function DiffView(props: DiffViewProps) {
  return <Query query={useBundle()}>{(bundle) => <bundle.DiffView {...props} />}</Query>;
}
