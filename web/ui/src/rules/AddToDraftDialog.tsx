// Adds files to the draft of a new or existing ruleset, and opens the editor.

import "./rules.css";

import { useMutation, useQuery, useQueryClient } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";

import { feedsQuery } from "../feeds/queries";
import { NAME_INPUT, unusedName } from "../lib/names";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Dialog, ErrorNotice, Field, Notice } from "../ui";
import { CONVENTIONS, type Conventions, DEFAULT_CONVENTIONS } from "./conventions";
import { useDrafts } from "./drafts";
import { DEFAULT_ENGINE, type Engine, ENGINES } from "./engine";
import { isPlainList } from "./hashList";
import { excerpt } from "./lines";
import { editorLink } from "./links";
import { rulesetsQuery, sourcesQuery } from "./queries";
import { applyChanges, changesBetween, type Source, unusedPath } from "./sources";

const PREVIEW_LINES = 100;

/** YARA rules or a hash list. The path gets a number if the ruleset has a file with that name. */
interface NewFile extends Source {
  /** The engine that the rules were written for, if it is known. */
  engine?: Engine;
  conventions?: Conventions;
}

interface AddToDraftDialogProps {
  title: string;
  /** The name of a new ruleset. It gets a number if it is in use. */
  suggestedName: string;
  files: NewFile[];
  onClose: () => void;
  children?: ReactNode;
}

export function AddToDraftDialog({ title, suggestedName, files, onClose, children }: AddToDraftDialogProps) {
  const { tenant } = useTenant();
  const go = useGo();
  const [drafts] = useDrafts();
  const rulesets = useQuery(rulesetsQuery(tenant));
  const feeds = useQuery(feedsQuery(tenant)).data;
  const [existing, setExisting] = useState("");
  const [typedName, setTypedName] = useState<string>();
  const add = useAddToDraft(files);

  const known = [...drafts, ...(rulesets.data ?? [])];
  const names = new Set(known.map(({ name }) => name));
  const name = existing || (typedName ?? unusedName(suggestedName, names));
  const existingEngine = known.find((other) => other.name === existing && other.engine)?.engine ?? DEFAULT_ENGINE;
  const engine = existing ? existingEngine : (engineOf(files) ?? DEFAULT_ENGINE);
  const otherEngine = files.find((file) => file.engine && file.engine !== engine)?.engine;
  const existingConventions = known.find((other) => other.name === existing && other.conventions)?.conventions;
  const conventions = (existing ? existingConventions : conventionsOf(files)) ?? DEFAULT_CONVENTIONS;
  const otherConventions = files.find((file) => file.conventions && file.conventions !== conventions)?.conventions;
  const preview = files.map(({ path, text }) => (files.length > 1 ? `// ${path}\n${text}` : text)).join("\n");

  function submit() {
    const onSuccess = ([path = ""]: string[]) => {
      onClose();
      go(editorLink(name, path, 1));
    };
    if (!add.isPending) add.mutate({ name, isNew: !existing }, { onSuccess });
  }

  const close = () => add.isPending || onClose();
  const footer = (
    <>
      <Button onClick={close}>Cancel</Button>
      <Button type="submit" variant="primary" busy={add.isPending}>
        Open in editor
      </Button>
    </>
  );
  return (
    <Dialog title={title} wide onClose={close} onSubmit={submit} footer={footer}>
      <div className="fields" onInput={() => add.error && add.reset()}>
        <Field label="Ruleset" hint="Nothing runs until you deploy the draft.">
          <select value={existing} onChange={({ target }) => setExisting(target.value)}>
            <option value="">New ruleset</option>
            {[...names].sort().map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </Field>
        {!existing && (
          <Field label="Name" hint="Lowercase letters, digits, hyphens and dots.">
            <input {...NAME_INPUT} value={name} onChange={({ target }) => setTypedName(target.value)} />
          </Field>
        )}
      </div>
      {feeds?.some(({ ruleset }) => ruleset === name) && (
        <Notice tone="warning">This ruleset follows a feed, whose next update would remove what you add.</Notice>
      )}
      {existing && files.some(({ text }) => isPlainList(text)) && (
        <Notice>A hunt that adds other rules together with a hash list reads every file.</Notice>
      )}
      {otherEngine && (
        <Notice tone="warning">
          This ruleset uses {ENGINES[engine]}, so the rules that come from {ENGINES[otherEngine]} may need changes.
        </Notice>
      )}
      {otherConventions && (
        <Notice tone="warning">
          This ruleset uses {CONVENTIONS[conventions]}, but some of the rules were written for{" "}
          {CONVENTIONS[otherConventions]}. Those that test a file's path or type may match other files.
        </Notice>
      )}
      {children}
      <pre className="rules-template rules-preview" role="group" aria-label="Preview" tabIndex={0}>
        {excerpt(preview, 1, PREVIEW_LINES)}
      </pre>
      <ErrorNotice error={add.error ?? rulesets.error} />
    </Dialog>
  );
}

/** Returns the engine that a new ruleset needs for the files, unless the default will do. */
function engineOf(files: NewFile[]): Engine | undefined {
  return files.find(({ engine }) => engine && engine !== DEFAULT_ENGINE)?.engine;
}

function conventionsOf(files: NewFile[]): Conventions | undefined {
  return files.find(({ conventions }) => conventions && conventions !== DEFAULT_CONVENTIONS)?.conventions;
}

/** Returns a mutation that adds files to a ruleset's draft without replacing any, and returns their paths. */
function useAddToDraft(files: NewFile[]) {
  const { tenant } = useTenant();
  const client = useQueryClient();
  const [drafts, store] = useDrafts();
  return useMutation({
    mutationFn: async ({ name, isNew }: { name: string; isNew: boolean }) => {
      const ruleset = (await client.fetchQuery(rulesetsQuery(tenant))).find((ruleset) => ruleset.name === name);
      const draft = drafts.find((draft) => draft.name === name);
      if (isNew && (ruleset || draft)) {
        throw new Error(`A ruleset or draft named ${name} already exists. Select it, or choose another name.`);
      }
      const deployed = await client.fetchQuery(sourcesQuery(tenant, name, ruleset?.version ?? 0));
      const sources = applyChanges(deployed.sources, draft?.changes ?? []);
      const added: Source[] = [];
      for (const { path, text } of files) {
        added.push({ path: unusedPath(path, [...deployed.sources, ...sources, ...added]), text });
      }
      store({
        name,
        baseVersion: draft?.changes.length ? draft.baseVersion : deployed.version,
        changes: changesBetween(deployed.sources, [...sources, ...added]),
        engine: isNew ? engineOf(files) : draft?.engine,
        conventions: isNew ? conventionsOf(files) : draft?.conventions,
      });
      return added.map(({ path }) => path);
    },
  });
}
