// Switches between the files of a draft, and adds, renames and removes them.

import { Ellipsis, FileDiff, FilePlus2, FileUp, Pencil, Trash2 } from "lucide-react";
import { useRef, useState } from "react";

import type { Schemas } from "../api/client";
import { visible } from "../lib/text";
import { useUrlParams } from "../lib/url";
import { Button, ConfirmDialog, Dialog, ErrorNotice, Field, IconButton, Menu, Text } from "../ui";
import { ConventionsSelect } from "./conventions";
import { EngineSelect } from "./engine";
import { applyChanges, type Change, type Source, sourcePath, withoutExtension } from "./sources";
import type { Workspace } from "./workspace";

/** With more files, a list replaces the tabs. */
const MAX_TABS = 4;

interface FileBarProps {
  workspace: Workspace;
  file: Source;
  problems: Schemas["RuleProblem"][];
  comparing: boolean;
  onOpen: (path: string | undefined) => void;
  onLoad: (files: File[]) => void;
}

export function FileBar({ workspace, file, problems, comparing, onOpen, onLoad }: FileBarProps) {
  const { sources, deployed } = workspace;
  const [, update] = useUrlParams();
  const [dialog, setDialog] = useState<"add" | "rename" | "remove">();
  const picker = useRef<HTMLInputElement>(null);
  const close = () => setDialog(undefined);
  const removal = { path: file.path, text: null };

  function change(changes: Change[], next?: string) {
    workspace.setSources(applyChanges(sources, changes));
    onOpen(next);
    close();
  }

  const items = [
    { label: "Add files from disk", icon: FileUp, onSelect: () => picker.current?.click() },
    { label: "Rename file", icon: Pencil, onSelect: () => setDialog("rename") },
    ...(sources.length > 1 ? [{ label: "Remove file", icon: Trash2, onSelect: () => setDialog("remove") }] : []),
  ];
  return (
    <div className="rules-bar">
      <FileChooser workspace={workspace} current={file.path} problems={problems} onOpen={onOpen} />
      <IconButton icon={FilePlus2} label="New file" onClick={() => setDialog("add")} />
      <span className="spacer" />
      {deployed.version > 0 && (
        <Button
          variant="ghost"
          size="small"
          icon={FileDiff}
          aria-pressed={comparing}
          onClick={() => update({ compare: comparing ? null : "true" }, { replace: true })}
        >
          Compare with v{deployed.version}
        </Button>
      )}
      <ConventionsSelect
        aria-label="Conventions"
        title="Conventions: the meaning of filepath and the other built-in variables"
        value={workspace.conventions}
        onChange={workspace.setConventions}
      />
      <EngineSelect aria-label="Engine" title="Engine" value={workspace.engine} onChange={workspace.setEngine} />
      <Menu label="File actions" className="button button-ghost button-icon" trigger={<Ellipsis />} items={items} />
      <input
        ref={picker}
        type="file"
        multiple
        hidden
        onChange={({ target }) => {
          onLoad([...(target.files ?? [])]);
          target.value = "";
        }}
      />
      {dialog === "add" && (
        <PathDialog
          title="New file"
          sources={sources}
          onSubmit={(path) => change([{ path, text: "" }], path)}
          onClose={close}
        />
      )}
      {dialog === "rename" && (
        <PathDialog
          title="Rename file"
          initial={file.path}
          sources={sources}
          onSubmit={(path) => change([removal, { path, text: file.text }], path)}
          onClose={close}
        />
      )}
      {dialog === "remove" && (
        <ConfirmDialog
          title="Remove this file?"
          action="Remove file"
          onConfirm={() => change([removal])}
          onClose={close}
        >
          <Text value={file.path} mono /> and its rules will be removed from your draft.
        </ConfirmDialog>
      )}
    </div>
  );
}

type FileChooserProps = Pick<FileBarProps, "workspace" | "problems" | "onOpen"> & { current: string };

function FileChooser({ workspace: { sources, changes }, current, problems, onOpen }: FileChooserProps) {
  const failing = new Set(problems.filter(({ kind }) => kind === "error").map(({ path }) => path));
  const changed = new Set(changes.map(({ path }) => path));
  const status = (path: string) => (failing.has(path) ? "has errors" : changed.has(path) ? "changed" : undefined);

  if (sources.length > MAX_TABS) {
    return (
      <select aria-label="File" value={current} onChange={(event) => onOpen(event.target.value)}>
        {sources.map(({ path }) => (
          <option key={path} value={path}>
            {visible(path)} {status(path) && `(${status(path)})`}
          </option>
        ))}
      </select>
    );
  }
  return (
    <div className="rules-tabs" role="group" aria-label="Files">
      {sources.map(({ path }) => (
        <button key={path} type="button" aria-pressed={path === current} onClick={() => onOpen(path)}>
          <Text value={path} truncate />
          {status(path) && (
            <span
              className={`dot tone-${failing.has(path) ? "danger" : "accent"}`}
              role="img"
              aria-label={status(path)}
            />
          )}
        </button>
      ))}
    </div>
  );
}

interface PathDialogProps {
  title: string;
  initial?: string;
  sources: Source[];
  onSubmit: (path: string) => void;
  onClose: () => void;
}

function PathDialog({ title, initial = "", sources, onSubmit, onClose }: PathDialogProps) {
  const [name, setName] = useState(initial);
  const path = sourcePath(name.trim());
  const taken = sources.some(
    (source) => source.path !== initial && withoutExtension(source.path) === withoutExtension(path),
  );
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" disabled={taken}>
        {initial ? "Rename" : "Create"}
      </Button>
    </>
  );
  return (
    <Dialog title={title} onClose={onClose} onSubmit={() => taken || onSubmit(path)} footer={footer}>
      <Field label="File name" hint="The name is the namespace of the file's rules.">
        <input
          required
          spellCheck={false}
          placeholder="loaders.yar"
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
      </Field>
      <ErrorNotice error={taken && "The ruleset already has a file with this name."} />
    </Dialog>
  );
}
