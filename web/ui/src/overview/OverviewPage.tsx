// Summarizes the tenant's problems, findings and hunts, as far as the user's role allows.

import "./overview.css";

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { AttentionCard } from "../attention/AttentionCard";
import { CLUSTER_PERMISSION, clusterQuery } from "../cluster/queries";
import { RequestedAddCorpusDialog } from "../corpora/AddCorpusDialog";
import { corporaQuery } from "../corpora/queries";
import { exceptions } from "../hunts/outcomes";
import { type Hunt, useLiveHunts } from "../hunts/queries";
import { LiveStatus } from "../hunts/Status";
import { formatBytes, formatCount, plural } from "../lib/format";
import { type Ruleset, rulesetsQuery } from "../rules/queries";
import { useTenant } from "../session/tenant";
import { Link, Page, Query, Stat } from "../ui";
import { InboxCards, InboxStats } from "./InboxCards";
import { inboxSummaryQuery } from "./queries";
import { SetupGuide } from "./SetupGuide";

export function OverviewPage() {
  const { tenant, can } = useTenant();
  const { hunts, connection } = useLiveHunts();
  const corpora = useQuery(corporaQuery(tenant));
  const rulesets = useQuery(rulesetsQuery(tenant));
  const cluster = useQuery({ ...clusterQuery(tenant), enabled: can(CLUSTER_PERMISSION) });
  const queries = [hunts, corpora, rulesets];
  const all = {
    data: hunts.data &&
      corpora.data &&
      rulesets.data && { hunts: hunts.data, corpora: corpora.data, rulesets: rulesets.data },
    error: queries.find(({ error }) => error)?.error ?? null,
    refetch: () => queries.forEach((query) => void query.refetch()),
  };
  return (
    <Page title="Overview" actions={<LiveStatus connection={connection} />}>
      <AttentionCard />
      <Query query={all}>{(data) => <Tenant {...data} backlog={cluster.data?.backlog} />}</Query>
      <RequestedAddCorpusDialog />
    </Page>
  );
}

interface TenantProps {
  hunts: Hunt[];
  corpora: Schemas["Corpus"][];
  rulesets: Ruleset[];
  backlog: Schemas["OverviewBacklog"] | undefined;
}

function sum<T>(items: T[], value: (item: T) => number): number {
  return items.reduce((total, item) => total + value(item), 0);
}

function Tenant({ hunts, corpora, rulesets, backlog }: TenantProps) {
  const { tenant, can } = useTenant();
  const current = hunts.filter(({ state }) => state !== "retired");
  const findings = sum(hunts, (hunt) => hunt.findings);
  // Once shown, the guide stays until the user leaves the page, so that its last step can be seen to finish.
  const [guided] = useState(findings === 0);
  const canList = can("Scan/ListFindings");
  const inbox = useQuery({ ...inboxSummaryQuery(tenant, findings), enabled: canList });
  // Findings on which work has started outlive their hunts.
  const hasResults = hunts.length > 0 || Boolean(inbox.data?.open);
  const unscanned = sum(current, exceptions);
  const running = current.filter(({ state }) => state === "running").length;
  const active = rulesets.filter(({ state }) => state === "active");
  const hint = plural(active.length, "active ruleset");
  return (
    <>
      {guided && <SetupGuide rulesets={active} corpora={corpora} hunts={hunts} findings={findings} />}
      {hasResults && (
        <div className="stats">
          {/* Without access to findings, only the hunts' total is known. */}
          {canList ? (
            <InboxStats summary={inbox.data} hint={hint} />
          ) : (
            <Stat label="Findings" value={<Link to="/hunts">{formatCount(findings)}</Link>} hint={hint} />
          )}
          <Stat
            label="Files"
            value={<Link to="/corpora">{formatCount(sum(corpora, ({ files }) => files))}</Link>}
            hint={`${formatBytes(sum(corpora, ({ bytes }) => bytes))} in ${plural(corpora.length, "corpus", "corpora")}`}
          />
          <Stat
            label="Hunts"
            value={<Link to="/hunts?view=current">{formatCount(current.length)}</Link>}
            hint={`${running > 0 ? formatCount(running) : "None"} running · ${plural(unscanned, "exception")}`}
          />
          <Stat
            label="Backlog"
            value={
              backlog ? (
                backlog.files > 0 ? (
                  <Link to="/hunts?view=running">{formatBytes(backlog.bytes)}</Link>
                ) : (
                  "None"
                )
              ) : (
                "–"
              )
            }
            hint={backlog && `${backlog.files > 0 ? plural(backlog.files, "file") : "No files"} waiting for a worker`}
          />
        </div>
      )}
      {hasResults && canList && <Query query={inbox}>{(summary) => <InboxCards summary={summary} />}</Query>}
    </>
  );
}
