// The editor for the rules of a new query.

import "../rules/rules.css";
import "./queries.css";

import { useMutation, useQuery } from "@tanstack/react-query";
import { Play } from "lucide-react";
import { type ReactNode, useId, useMemo, useState } from "react";

import { api, unwrap } from "../api/client";
import { corporaQuery } from "../corpora/queries";
import { SourceEditor } from "../editor/lazy";
import { NAME_INPUT } from "../lib/names";
import { useGo } from "../lib/url";
import { useCheck } from "../rules/check";
import { ConventionsSelect } from "../rules/conventions";
import { EngineSelect, YaraXOffer } from "../rules/engine";
import { CheckStatus, Problems } from "../rules/Problems";
import { CorpusField } from "../search/CorpusField";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Field } from "../ui";
import { derivedName, type QueryDraft, useQueryDraft } from "./draft";
import { queryPage, showQuery } from "./queries";

/** The name of the source file. A deployed query keeps it. */
const PATH = "rules.yar";

/** `children` are shown at the start of the form. */
export function QueryForm({ children }: { children: ReactNode }) {
  const { tenant } = useTenant();
  const go = useGo();
  const names = useQuery(corporaQuery(tenant)).data?.map((corpus) => corpus.name) ?? [];
  const [draft, setDraft] = useQueryDraft();
  const { text, name, corpora, engine, conventions, edits } = draft;
  const [cursor, setCursor] = useState<{ line: number; column: number } | undefined>({ line: 1, column: 1 });
  const keysId = useId();
  const path = edits?.path ?? PATH;
  const sources = useMemo(() => [{ path, text }], [path, text]);
  const check = useCheck({ sources, engine, conventions });
  const replace = name === edits?.name;

  const start = useMutation({
    mutationFn: () => {
      const body = { sources, name: name || undefined, replace, corpora, engine, conventions };
      return unwrap(api.POST("/tenants/{tenant}/queries", { params: { path: { tenant } }, body }));
    },
    onSuccess: (query) => {
      showQuery(tenant, query);
      setDraft(undefined);
      go(queryPage(query.name));
    },
  });
  function set(change: Partial<QueryDraft>) {
    if (start.error) start.reset();
    setDraft({ ...draft, ...change });
  }

  const isEmpty = text.trim() === "";
  const isBlocked = isEmpty || (check.current && !check.result?.ok);
  return (
    <form
      className="stack"
      aria-label="New query"
      onSubmit={(event) => {
        event.preventDefault();
        if (!isBlocked && !start.isPending) start.mutate();
      }}
      // The editor would insert a line.
      onKeyDownCapture={(event) => {
        if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        event.stopPropagation();
        event.currentTarget.requestSubmit();
      }}
    >
      <div className="row query-intro">
        {children}
        <span className="muted">
          The rules run once on every existing file, and send no alerts until you deploy them.
        </span>
      </div>
      <section className="rules-editor query-editor" aria-label="Editor">
        <SourceEditor
          path={path}
          text={text}
          onChange={(changed) => set({ text: changed })}
          problems={check.current ? (isEmpty ? [] : check.result?.problems) : undefined}
          cursor={cursor}
          describedBy={keysId}
        />
        <YaraXOffer check={check} onChange={(chosen) => set({ engine: chosen })} />
        <Problems
          problems={isEmpty ? [] : (check.result?.problems ?? [])}
          onSelect={({ line, column }) => setCursor({ line, column })}
        />
        <div className="rules-status">
          {isEmpty ? <span className="muted">Paste or write YARA rules</span> : <CheckStatus check={check} />}
          <span id={keysId} className="rules-keys muted">
            Ctrl+Enter runs the query. Esc, then Tab, leaves the editor.
          </span>
        </div>
      </section>
      <div className="query-settings">
        <Field
          label="Name"
          hint={replace ? "Replaces the query of this name." : "Becomes the ruleset's name if you deploy the query."}
        >
          <input
            {...NAME_INPUT}
            required={false}
            placeholder={derivedName(text)}
            value={name}
            onChange={(event) => set({ name: event.target.value })}
          />
        </Field>
        <CorpusField names={names} value={corpora} onChange={(chosen) => set({ corpora: chosen })} />
        <Field label="Engine">
          <EngineSelect value={engine} onChange={(chosen) => set({ engine: chosen })} />
        </Field>
        <Field label="Conventions">
          <ConventionsSelect value={conventions} onChange={(chosen) => set({ conventions: chosen })} />
        </Field>
        <Button type="submit" variant="primary" icon={Play} busy={start.isPending} disabled={isBlocked}>
          Run query
        </Button>
      </div>
      <ErrorNotice error={start.error} />
    </form>
  );
}
