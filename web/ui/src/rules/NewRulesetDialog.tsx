// Starts the draft of a new ruleset from a template, an example, the user's files or a hash list.

import "./rules.css";

import { useMutation, useQuery } from "@tanstack/react-query";
import { FileUp } from "lucide-react";
import { useState } from "react";

import { plural } from "../lib/format";
import { NAME_INPUT, suggestName } from "../lib/names";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Dialog, ErrorNotice, Field, Query, Segmented, Text } from "../ui";
import { CONVENTIONS_HINT, ConventionsSelect, DEFAULT_CONVENTIONS } from "./conventions";
import { useDrafts } from "./drafts";
import { useFileDrop } from "./drop";
import { DEFAULT_ENGINE, ENGINE_HINT, EngineSelect } from "./engine";
import { FileNotes } from "./FileNotes";
import { HashListInput } from "./HashListInput";
import { examplesQuery, rulesetsQuery } from "./queries";
import { useSourceFiles } from "./sourceFiles";
import { type Source, template, withoutExtension } from "./sources";

const ORIGINS = [
  { value: "template", label: "Template" },
  { value: "example", label: "Example" },
  { value: "files", label: "Files" },
  { value: "hashes", label: "Hash list" },
] as const;

type Origin = (typeof ORIGINS)[number]["value"];

const NOTHING_CHOSEN = {
  template: undefined,
  example: "Choose an example.",
  files: "Choose at least one file.",
  hashes: "Paste at least one hash.",
};

export function NewRulesetDialog({ from = "template", onClose }: { from?: Origin; onClose: () => void }) {
  const { tenant } = useTenant();
  const go = useGo();
  const [drafts, store] = useDrafts();
  const rulesets = useQuery(rulesetsQuery(tenant));
  const [origin, setOrigin] = useState(from);
  const [typedName, setTypedName] = useState<string>();
  const [engine, setEngine] = useState(DEFAULT_ENGINE);
  const [conventions, setConventions] = useState(DEFAULT_CONVENTIONS);
  const [example, setExample] = useState<{ name: string; sources: Source[] }>();
  const [hashes, setHashes] = useState("");
  const [error, setError] = useState<string>();
  const sourceFiles = useSourceFiles();
  const files = useMutation({ mutationFn: sourceFiles.read, onMutate: () => setOrigin("files") });
  const drop = useFileDrop(files.mutate);

  const suggested = {
    template: "",
    example: example?.name,
    files: withoutExtension(files.data?.[0]?.path ?? ""),
    hashes: "hashes",
  };
  const name = typedName ?? suggestName(suggested[origin] ?? "");
  const list = hashes.trim() ? [{ path: `${name}.yar`, text: hashes }] : [];
  const sources = { template: [template(name)], example: example?.sources, files: files.data, hashes: list }[origin];

  function create() {
    if (!sources?.length) return setError(NOTHING_CHOSEN[origin]);
    if ([...(rulesets.data ?? []), ...drafts].some((ruleset) => ruleset.name === name)) {
      return setError(`A ruleset or draft named ${name} already exists. Choose another name.`);
    }
    store({
      name,
      baseVersion: 0,
      changes: sources,
      engine: engine === DEFAULT_ENGINE ? undefined : engine,
      conventions: conventions === DEFAULT_CONVENTIONS ? undefined : conventions,
    });
    go(`/rules/${name}`);
  }

  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary">
        Open in editor
      </Button>
    </>
  );
  return (
    <Dialog title="New ruleset" wide onClose={onClose} onSubmit={create} footer={footer}>
      <div className="stack" {...drop} onInput={() => setError(undefined)}>
        <div className="fields">
          <Field label="Name" hint="Lowercase letters, digits, hyphens and dots.">
            <input {...NAME_INPUT} value={name} onChange={(event) => setTypedName(event.target.value)} />
          </Field>
          <Field label="Engine" hint={ENGINE_HINT}>
            <EngineSelect value={engine} onChange={setEngine} />
          </Field>
          <Field label="Conventions" hint={CONVENTIONS_HINT}>
            <ConventionsSelect value={conventions} onChange={setConventions} />
          </Field>
        </div>
        <div className="row">
          <span className="rules-label spacer">Start from</span>
          <Segmented label="Start from" value={origin} options={ORIGINS} onChange={setOrigin} />
        </div>
        {origin === "template" && <pre className="rules-template">{template(name || "my-rules").text}</pre>}
        {origin === "example" && <Examples selected={example?.name} onSelect={setExample} />}
        {origin === "files" && <FilePicker sources={files.data} onPick={files.mutate} />}
        {origin === "files" && <FileNotes notes={sourceFiles.warnings} />}
        {origin === "hashes" && <HashListInput value={hashes} onChange={setHashes} />}
        <ErrorNotice error={(origin === "files" && files.error) || error} />
      </div>
    </Dialog>
  );
}

interface ExamplesProps {
  selected: string | undefined;
  onSelect: (example: { name: string; sources: Source[] }) => void;
}

function Examples({ selected, onSelect }: ExamplesProps) {
  return (
    <Query query={useQuery(examplesQuery)}>
      {(examples) => (
        <div className="rules-examples" role="radiogroup" aria-label="Examples">
          {examples.map((example) => (
            <label key={example.name}>
              <input
                type="radio"
                name="example"
                checked={example.name === selected}
                onChange={() => onSelect(example)}
              />
              <span className="rules-label">{example.name}</span>
              <span className="muted truncate" title={example.description}>
                {example.description}
              </span>
              <span className="muted small num">{plural(example.rules, "rule")}</span>
            </label>
          ))}
        </div>
      )}
    </Query>
  );
}

function FilePicker({ sources = [], onPick }: { sources?: Source[]; onPick: (files: File[]) => void }) {
  return (
    <label className="rules-picker">
      <input
        type="file"
        multiple
        className="sr-only"
        aria-label="Rule files"
        onChange={(event) => onPick([...(event.target.files ?? [])])}
      />
      <FileUp />
      <span className="rules-label">
        {sources.length > 0 ? plural(sources.length, "file") : "Drop YARA files or hash lists here, or click to choose"}
      </span>
      <span className="muted small">
        <Text value={sources.map(({ path }) => path).join(", ") || "Each file becomes a namespace."} truncate />
      </span>
    </label>
  );
}
