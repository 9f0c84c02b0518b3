// Lets the user review the indicators that were read from a report, and starts the check.

import "./reports.css";

import { useMutation, useQuery } from "@tanstack/react-query";
import { FileSearch } from "lucide-react";
import { useId, useMemo } from "react";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { corporaQuery } from "../corpora/queries";
import { formatBytes, formatCount, plural } from "../lib/format";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, EmptyState, ErrorNotice, Field, LinkButton, Notice, Page, Stat } from "../ui";
import { AddValues } from "./AddValues";
import { isHash } from "./Indicator";
import { reportPage } from "./queries";
import { MAX_TITLE_CHARS, type Review, reviewedIndicators, usePastedText, useReview, withAdded } from "./review";
import { ReviewTable } from "./ReviewTable";

const CRUMBS = [{ label: "Reports", to: "/reports" }];

export function ReviewPage() {
  const [review, setReview] = useReview();
  if (review) return <ReviewForm review={review} setReview={setReview} />;
  return (
    <Page title="Review the indicators" crumbs={CRUMBS}>
      <EmptyState
        icon={FileSearch}
        title="No report to review"
        action={<LinkButton to="/reports">Paste or upload a report</LinkButton>}
      >
        A review stays in the browser tab in which the report was read.
      </EmptyState>
    </Page>
  );
}

function ReviewForm({ review, setReview }: { review: Review; setReview: (review: Review | undefined) => void }) {
  const { tenant } = useTenant();
  const go = useGo();
  const form = useId();
  const [, setPastedText] = usePastedText();
  const corpora = useQuery(corporaQuery(tenant)).data;
  const { draft, title, corpus } = review;
  const indicators = useMemo(() => reviewedIndicators(review), [review]);
  const included = indicators.filter(({ excluded }) => !excluded);
  const hashes = included.filter(isHash).length;
  const create = useMutation({
    mutationFn: () => {
      const body = { title: title.trim(), indicators, notes: draft.notes, corpora: corpus ? [corpus] : [] };
      return unwrap(api.POST("/tenants/{tenant}/reports", { params: { path: { tenant } }, body }));
    },
    onSuccess: () => void queryClient.invalidateQueries({ queryKey: [tenant, "reports"] }),
  });

  function open({ name }: Schemas["ReportSummary"]) {
    go(reportPage(name), { replace: true });
    setReview(undefined);
    setPastedText(undefined);
  }

  const submit = (
    <Button type="submit" form={form} variant="primary" busy={create.isPending} disabled={included.length === 0}>
      Check {plural(included.length, "indicator")}
    </Button>
  );
  return (
    <Page title="Review the indicators" crumbs={CRUMBS} actions={submit}>
      <ErrorNotice error={create.error} />
      <form
        id={form}
        className="report-settings"
        onSubmit={(event) => {
          event.preventDefault();
          create.mutate(undefined, { onSuccess: open });
        }}
      >
        <Field label="Title">
          <input
            required
            maxLength={MAX_TITLE_CHARS}
            autoComplete="off"
            value={title}
            onChange={({ target }) => setReview({ ...review, title: target.value })}
          />
        </Field>
        <Field label="Corpus">
          <select value={corpus} onChange={({ target }) => setReview({ ...review, corpus: target.value })}>
            <option value="">All corpora</option>
            {corpora?.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </Field>
      </form>
      <div className="stats">
        <Stat label="Extracted" value={formatCount(indicators.length)} hint={`Format: ${draft.format}`} />
        <Stat label="Hashes" value={formatCount(hashes)} hint="Looked up, and searched for" />
        <Stat label="Other indicators" value={formatCount(included.length - hashes)} hint="Searched for in one pass" />
        <Stat label="Left out" value={formatCount(indicators.length - included.length)} hint="Not checked" />
      </div>
      {corpora && <Estimate corpora={corpora.filter(({ name }) => !corpus || name === corpus)} />}
      <AddValues notes={draft.notes} onAdd={(added) => setReview(withAdded(review, added))} />
      <ReviewTable review={review} setReview={setReview} indicators={indicators} />
    </Page>
  );
}

/** Gives an upper bound for the reads. The exact estimate needs the report's rules, so it comes with the result. */
function Estimate({ corpora }: { corpora: Schemas["Corpus"][] }) {
  if (corpora.length === 0) {
    return (
      <Notice tone="warning" action={<LinkButton to="/corpora?add=corpus">Add a corpus</LinkButton>}>
        There are no files to check. Add a corpus first.
      </Notice>
    );
  }
  const total = (field: "files" | "bytes") => corpora.reduce((sum, corpus) => sum + corpus[field], 0);
  const files = plural(total("files"), "file");
  return (
    <Notice>
      One pass reads at most {files} ({formatBytes(total("bytes"))}), and fewer with a content index. It waits for
      approval if it exceeds a read budget. No alerts are sent.
    </Notice>
  );
}
