// Shows what a ruleset's current version reads from each corpus, and lets a curator approve the held rules.

import { useMutation, useQuery } from "@tanstack/react-query";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { formatBytes, formatCount, formatPercent, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, describe, ErrorNotice, Notice, Text, toast } from "../ui";

type CorpusReads = Schemas["CorpusReads"];

const REFRESH_MS = 10_000;
const ESTIMATING_REFRESH_MS = 2000;
const MAX_NAMED_RULES = 10;

interface ReadsProps {
  ruleset: string;
  /** The version that the page shows. A change reloads the estimates. */
  version: number;
  /** Default: all corpora. */
  corpus?: string;
  /** Whether to leave out the estimates, and show only what waits. */
  onlyHeld?: boolean;
}

export function Reads({ ruleset, version, corpus, onlyHeld }: ReadsProps) {
  const { tenant } = useTenant();
  const params = { path: { tenant, name: ruleset } };
  const { data } = useQuery({
    queryKey: [tenant, "rulesets", ruleset, "reads", version],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/reads", { params, signal })),
    refetchInterval: ({ state }) =>
      state.data?.corpora.some(({ estimate }) => !estimate) ? ESTIMATING_REFRESH_MS : REFRESH_MS,
  });
  if (!data) return null;
  const corpora = data.corpora.filter((reads) => corpus === undefined || reads.corpus === corpus);
  const running = onlyHeld ? [] : corpora.filter((reads) => !reads.holds_version);
  const waiting = corpora.filter((reads) => reads.needs_approval && (reads.estimate ?? reads.error) !== null);
  return (
    <>
      {waiting.map((reads) => (
        <Held key={reads.corpus} ruleset={ruleset} version={data.version} reads={reads} />
      ))}
      {running.length > 0 && (
        <p className="muted small">
          Estimated reads of version {data.version}: {running.map(describeEstimate).join("; ")}
        </p>
      )}
    </>
  );
}

function Held({ ruleset, version, reads }: { ruleset: string; version: number; reads: CorpusReads }) {
  const { tenant, can } = useTenant();
  const { corpus, held, held_estimate, budget_bytes, holds_version, estimate, error } = reads;
  const approve = useMutation({
    mutationFn: () =>
      unwrap(
        api.POST("/tenants/{tenant}/rulesets/{name}/reads/approve", {
          params: { path: { tenant, name: ruleset } },
          body: { version, corpus },
        }),
      ),
    onSuccess: (result) => toast(`Approved. Version ${result.version} runs the rules in ${corpus}`),
    onSettled: () => queryClient.invalidateQueries({ queryKey: [tenant] }),
  });
  const action = can("Rules/ApproveReads") && (
    <Button size="small" variant="primary" busy={approve.isPending} onClick={() => approve.mutate()}>
      Approve
    </Button>
  );
  const title = estimate
    ? `${plural(held.length, "rule exceeds", "rules exceed")} the read budget in ${corpus}`
    : `Failed to estimate the reads in ${corpus}`;
  const names = held.slice(0, MAX_NAMED_RULES).map(({ rule }) => rule);
  return (
    <>
      <Notice tone="warning" title={title} action={action}>
        {estimate ? (
          <p>
            <Text value={names.join(", ")} mono />
            {held.length > names.length && ` and ${formatCount(held.length - names.length)} more`} would read{" "}
            {cost(held_estimate, reads)}.{budget_bytes !== null && ` The budget is ${formatBytes(budget_bytes)}.`}
          </p>
        ) : (
          <p>{describe(error)}</p>
        )}
        <p>
          {holds_version || !estimate ? "The whole version runs" : "Held rules run"} only on new files until a curator
          approves.
        </p>
      </Notice>
      <ErrorNotice error={approve.error} />
    </>
  );
}

function describeEstimate(reads: CorpusReads): string {
  const { corpus, estimate, deferred } = reads;
  if (!estimate) return `not known yet for ${corpus}`;
  const later = deferred.length > 0 ? `, with ${plural(deferred.length, "rule")} after the others` : "";
  return `${cost(estimate, reads)} from ${corpus}${later}`;
}

function cost({ bytes, requests }: Schemas["ReadEstimate"], { corpus_bytes }: CorpusReads): string {
  const share = formatPercent(Math.min(1, bytes / Math.max(1, corpus_bytes)));
  return `${formatBytes(bytes)} (${share}) in ${plural(requests, "request")}`;
}
