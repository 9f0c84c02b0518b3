// The editor with its files above it and the compiler's problems below it.

import { useMutation } from "@tanstack/react-query";
import { useId, useState } from "react";

import { SourceEditor } from "../editor/lazy";
import { plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { ErrorNotice, Kbd, toast } from "../ui";
import type { Check } from "./check";
import { useFileDrop } from "./drop";
import { FileBar } from "./FileBar";
import { CheckStatus, Problems } from "./Problems";
import { addSources, applyChanges, byPath, readSources, type Source, withoutExtension } from "./sources";
import type { Workspace } from "./workspace";

export function EditorPane({ workspace, check }: { workspace: Workspace; check: Check }) {
  const { name, sources, deployed, setSources } = workspace;
  const [params, update] = useUrlParams();
  const [cursor, setCursor] = useState<{ line: number; column: number }>();
  const keysId = useId();
  const file = sources.find(({ path }) => path === params.get("file")) ??
    sources[0] ?? { path: `${name}.yar`, text: "" };
  const open = (path: string | undefined) => update({ file: path }, { replace: true });

  const load = useMutation({
    mutationFn: readSources,
    onSuccess: (loaded: Source[]) => {
      const edited = new Set(workspace.changes.filter(({ text }) => text).map(({ path }) => withoutExtension(path)));
      const clash = loaded.find(({ path }) => edited.has(withoutExtension(path)));
      if (clash) throw new Error(`Your draft has changes to "${clash.path}". Rename or remove that file first.`);
      setSources(addSources(sources, loaded));
      open(loaded[0]?.path);
      toast(`Added ${plural(loaded.length, "file")} to the draft`);
    },
  });
  const drop = useFileDrop(load.mutate);

  const comparing = params.has("compare") && deployed.version > 0;
  return (
    <section className="rules-editor" aria-label="Editor" {...drop}>
      <FileBar
        workspace={workspace}
        file={file}
        problems={check.result?.problems ?? []}
        comparing={comparing}
        onOpen={open}
        onLoad={load.mutate}
      />
      <ErrorNotice error={load.error} />
      <SourceEditor
        path={file.path}
        text={file.text}
        onChange={(text) => {
          if (load.error) load.reset();
          setSources(applyChanges(sources, [{ path: file.path, text }]));
        }}
        problems={check.current ? check.result?.problems : undefined}
        original={comparing ? (byPath(deployed.sources).get(file.path) ?? "") : undefined}
        cursor={cursor}
        describedBy={keysId}
      />
      <Problems
        problems={check.result?.problems ?? []}
        onSelect={({ path, line, column }) => {
          open(path);
          setCursor({ line, column });
        }}
      />
      <div className="rules-status">
        <CheckStatus check={check} />
        <span id={keysId} className="rules-keys muted">
          <Kbd>Esc</Kbd> then <Kbd>Tab</Kbd> leaves the editor
        </span>
      </div>
    </section>
  );
}
