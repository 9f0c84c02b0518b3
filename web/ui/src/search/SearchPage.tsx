// Finds the stored files that contain a string or a byte sequence, or that match rules.

import "./search.css";

import { useQuery } from "@tanstack/react-query";
import { TextSearch } from "lucide-react";
import { useState } from "react";

import { corporaQuery } from "../corpora/queries";
import { useForm } from "../lib/form";
import { useUrlParams } from "../lib/url";
import { EMPTY_DRAFT, looksLikeRules, useQueryDraft } from "../queries/draft";
import { QueryForm } from "../queries/QueryForm";
import { QueryList } from "../queries/QueryList";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, EmptyState, Field, Page, Segmented } from "../ui";
import { SearchResults } from "./SearchResults";

const KINDS = [
  { value: "text", label: "Text" },
  { value: "hex", label: "Hex" },
  { value: "rules", label: "YARA" },
];

interface Values {
  pattern: string;
  corpus: string;
  kind: string;
  wide: boolean;
  nocase: boolean;
  exact: boolean;
}

export function SearchPage() {
  const [params, update] = useUrlParams();
  if (!params.has("rules")) return <PatternSearch />;
  const choose = (kind: string) => kind === "rules" || update({ rules: null, hex: kind === "hex" ? "1" : null });
  return (
    <Page title="Search">
      <QueryForm>
        <Segmented label="Kind of pattern" value="rules" options={KINDS} onChange={choose} />
      </QueryForm>
      <QueryList />
    </Page>
  );
}

function PatternSearch() {
  const [params, update] = useUrlParams();
  const [run, setRun] = useState(0);
  const hex = params.has("hex");
  const values: Values = {
    pattern: params.get("q") ?? "",
    corpus: params.get("corpus") ?? "",
    kind: hex ? "hex" : "text",
    wide: !hex && params.has("wide"),
    nocase: !hex && params.has("nocase"),
    exact: !hex && params.has("exact"),
  };
  const { pattern, corpus, wide, nocase, exact } = values;

  function submit(next: Values) {
    const flag = (on: boolean) => (on ? "1" : null);
    const text = next.kind === "text";
    const flags = {
      hex: flag(!text),
      wide: flag(text && next.wide),
      nocase: flag(text && next.nocase),
      exact: flag(text && next.exact),
    };
    if (JSON.stringify(next) === JSON.stringify(values)) setRun(run + 1);
    else update({ q: next.pattern, corpus: next.corpus, ...flags });
  }

  return (
    <Page title="Search">
      <SearchForm applied={values} onSubmit={submit} />
      {pattern ? (
        <SearchResults
          key={`${params.toString()} ${run}`}
          request={{ pattern, hex, wide, nocase, exact, corpora: corpus ? [corpus] : [] }}
          run={run}
        />
      ) : (
        <>
          <EmptyState icon={TextSearch} title="Find files by their content">
            Enter text or bytes, or paste YARA rules. Every result is verified by reading the file. A content index
            helps from about 8 characters or 16 bytes.
          </EmptyState>
          <QueryList />
        </>
      )}
    </Page>
  );
}

/** `applied` is the search in the URL. The form follows it when it changes, as after the back button. */
function SearchForm({ applied, onSubmit }: { applied: Values; onSubmit: (values: Values) => void }) {
  const corpora = useQuery(corporaQuery(useTenant().tenant));
  const { values, set, text, flag } = useForm(() => applied);
  const [shown, setShown] = useState(JSON.stringify(applied));
  if (shown !== JSON.stringify(applied)) {
    setShown(JSON.stringify(applied));
    set(applied);
  }
  const [, update] = useUrlParams();
  const [, setDraft] = useQueryDraft();
  function openEditor(rules?: string) {
    if (rules) setDraft({ ...EMPTY_DRAFT, text: rules, corpora: values.corpus ? [values.corpus] : [] });
    update({ rules: "1", q: null });
  }

  const hex = values.kind === "hex";
  return (
    <form
      className="search-form"
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        if (looksLikeRules(values.pattern)) openEditor(values.pattern);
        else onSubmit(hex ? { ...values, wide: false, nocase: false, exact: false } : values);
      }}
    >
      <Field label="Pattern">
        <input
          required
          className="mono"
          spellCheck={false}
          autoComplete="off"
          placeholder={hex ? "6a 40 68 00 30 ?? 00" : "evil.example.com"}
          {...text("pattern")}
          // An input would drop the line breaks, which end comments.
          onPaste={(event) => {
            const pasted = event.clipboardData.getData("text");
            if (!looksLikeRules(pasted)) return;
            event.preventDefault();
            openEditor(pasted);
          }}
        />
      </Field>
      <Field label="Corpus">
        <select {...text("corpus")}>
          <option value="">All corpora</option>
          {corpora.data?.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      <Button type="submit" variant="primary">
        Search
      </Button>
      <div className="search-options row">
        <Segmented
          label="Kind of pattern"
          value={values.kind}
          options={KINDS}
          onChange={(kind) => (kind === "rules" ? openEditor() : set({ kind }))}
        />
        {!hex && <Checkbox label="Ignore case" {...flag("nocase")} />}
        {!hex && <Checkbox label="Also UTF-16" {...flag("wide")} />}
        {!hex && <Checkbox label="Do not refang" {...flag("exact")} />}
      </div>
    </form>
  );
}
