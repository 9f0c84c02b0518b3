// The entry point of the editor bundle. Import it only through `lazy.tsx`, so that other pages do not load CodeMirror.

export { DiffView } from "./DiffView";
export { SourceEditor } from "./SourceEditor";
