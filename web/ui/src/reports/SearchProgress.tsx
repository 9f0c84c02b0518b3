// Shows the pass over the files for a report's text indicators: its progress, its estimate and what the budget holds.

import { api, type Schemas, unwrap } from "../api/client";
import { formatBytes, formatCount, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, describe, ErrorNotice, Notice, Progress } from "../ui";
import { type ReportProgress, useReportAction } from "./queries";

type CorpusReads = Schemas["CorpusReads"];

export function SearchProgress({ name, progress }: { name: string; progress: ReportProgress }) {
  const { searching, total_files, pending_files, scanning_bytes } = progress;
  const searched = Math.max(0, total_files - pending_files);
  return (
    <>
      {searching && (
        <div className="row wrap">
          <div className="report-progress">
            <Progress label="Searched files" value={searched / total_files} />
          </div>
          <span className="muted num">
            {formatCount(searched)} of {plural(total_files, "file")} searched
            {scanning_bytes > 0 && `, ${formatBytes(scanning_bytes)} read by running scans`}
          </span>
        </div>
      )}
      {heldReads(progress).map((reads) => (
        <Held key={reads.corpus} name={name} reads={reads} />
      ))}
    </>
  );
}

/** Returns the corpora in which the search waits for approval. */
export function heldReads({ searching, reads }: ReportProgress): CorpusReads[] {
  // A corpus also waits while its estimate is being computed, which needs no approval.
  return reads.filter((it) => it.needs_approval && (!searching || (it.estimate ?? it.error) !== null));
}

/** Returns notes on the size and the estimate of the search. There are none if look-ups answer every indicator. */
export function describeSearch(progress: ReportProgress): string[] {
  const held = heldReads(progress);
  const running = progress.reads.filter((it) => !held.includes(it) || !it.holds_version);
  if (running.length === 0) return [];
  const files = plural(progress.total_files, "file");
  return [`Text search: ${files}. Estimated reads: ${running.map(describeEstimate).join("; ")}.`];
}

function describeEstimate({ corpus, corpus_bytes, estimate }: CorpusReads): string {
  return estimate
    ? `${formatBytes(estimate.bytes)} of ${formatBytes(corpus_bytes)} in ${corpus}`
    : `not known yet for ${corpus}`;
}

function Held({ name, reads }: { name: string; reads: CorpusReads }) {
  const { can } = useTenant();
  const { corpus, estimate, held_estimate, budget_bytes, holds_version, error } = reads;
  const approve = useReportAction(name, ({ path: { tenant } }) =>
    unwrap(
      api.POST("/tenants/{tenant}/rulesets/{name}/reads/approve", {
        params: { path: { tenant, name } },
        body: { corpus },
      }),
    ),
  );
  const action = can("Rules/ApproveReads") && (
    <Button size="small" variant="primary" busy={approve.isPending} onClick={() => approve.mutate()}>
      Approve
    </Button>
  );
  const subject = holds_version || !estimate ? "The search" : "The search for some indicators";
  const title = estimate ? `Held by the read budget of ${corpus}` : `The reads in ${corpus} are not estimated`;
  return (
    <>
      <Notice tone="warning" title={title} action={action}>
        {estimate ? (
          <p>
            {subject} would read {formatBytes(held_estimate.bytes)} in {plural(held_estimate.requests, "request")}.
            {budget_bytes !== null && ` The budget is ${formatBytes(budget_bytes)}.`}
          </p>
        ) : (
          error && <p>{describe(error)}</p>
        )}
        <p>It waits until a curator approves it.</p>
      </Notice>
      <ErrorNotice error={approve.error} />
    </>
  );
}
