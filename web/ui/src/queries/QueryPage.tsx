// A query: its estimate, progress, receipt and matches.

import "../search/search.css";
import "./queries.css";

import { useQuery } from "@tanstack/react-query";
import { Play, SearchX, Square } from "lucide-react";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { DownloadMatches } from "../files/DownloadMatches";
import { Absence, Gaps } from "../find/Verdict";
import { formatBytes, formatCount, plural } from "../lib/format";
import { ENGINES, type Engine } from "../rules/engine";
import { rulesetQuery } from "../rules/queries";
import { Reads } from "../rules/Reads";
import { UnroutedNotice } from "../rules/UnroutedNotice";
import { useTenant } from "../session/tenant";
import {
  Button,
  Code,
  describe,
  EmptyState,
  ErrorNotice,
  LinkButton,
  Notice,
  Page,
  Progress,
  Query,
  Stat,
  Text,
} from "../ui";
import { RULES_SEARCH } from "./draft";
import { querySourcesQuery, type RuleQuery, ruleQueryQuery, useQueryAction } from "./queries";
import { ExportMenu, QueryActions } from "./QueryActions";
import { Expiry, QueryStateBadge } from "./QueryList";
import { QueryMatches } from "./QueryMatches";

const CRUMBS = [{ label: "Search", to: RULES_SEARCH }];
/** Maximum size of the rules that the page shows. */
const MAX_SHOWN_CHARS = 200_000;

export function QueryPage({ name }: { name: string }) {
  const request = useQuery(ruleQueryQuery(useTenant().tenant, name));
  const [deployed, setDeployed] = useState<Schemas["DeployedQuery"]>();
  const shown = deployed ? null : request.data;
  return (
    <Page
      title={name}
      crumbs={CRUMBS}
      meta={shown && <QueryStateBadge state={shown.state} />}
      actions={shown && <QueryActions query={shown} onDeployed={setDeployed} />}
    >
      {deployed ? (
        <Deployed name={name} deployed={deployed} />
      ) : (
        <Query query={request}>
          {(query) => (query ? <Results key={query.created_at_ms} query={query} /> : <Missing name={name} />)}
        </Query>
      )}
    </Page>
  );
}

function Results({ query }: { query: RuleQuery }) {
  const { name, state, verdict, gaps, counts } = query;
  const actions = (
    <>
      <DownloadMatches query={name} />
      <ExportMenu name={name} />
    </>
  );
  return (
    <>
      <Counts query={query} />
      <Reads ruleset={name} version={query.version} onlyHeld={state !== "running"} />
      <Remaining query={query} />
      <Gaps gaps={gaps} />
      {counts.matches > 0 && <QueryMatches query={query} actions={actions} />}
      {counts.matches === 0 && state !== "running" && (
        <Absence verdict={verdict}>No searched file matches {query.rules === 1 ? "the rule" : "the rules"}.</Absence>
      )}
      <Sources query={query} />
    </>
  );
}

function Counts({ query }: { query: RuleQuery }) {
  const { files, bytes, pending_files, matched_files, excluded_files, unscanned_files, scanned_bytes } = query.counts;
  return (
    <div className="stats">
      <Stat
        label="Matching files"
        value={formatCount(matched_files)}
        hint={`of ${formatCount(files - pending_files)} searched`}
      />
      <Stat label="Excluded by the index" value={formatCount(excluded_files)} />
      <Stat label="Read" value={formatBytes(scanned_bytes)} hint={`${formatBytes(bytes)} stored`} />
      <Stat
        label="Not scanned"
        value={formatCount(unscanned_files)}
        tone={unscanned_files > 0 ? "warning" : undefined}
        hint={unscanned_files > 0 && "May match"}
      />
      <Stat label="Expires" value={<Expiry query={query} />} hint="No alerts until it is deployed" />
    </div>
  );
}

/** Shows the progress of a running query, or offers to search the files that an ended one has left. */
function Remaining({ query: { name, state, counts, gaps } }: { query: RuleQuery }) {
  const cancel = useQueryAction(name, "cancel");
  const refresh = useQueryAction(name, "refresh");
  if (state === "running") {
    return (
      <>
        <div className="row">
          <div className="spacer">
            <Progress label="Searched files" value={1 - counts.pending_files / counts.files} />
          </div>
          <span className="muted num">{plural(counts.pending_files, "file")} left</span>
          <Button size="small" icon={Square} busy={cancel.isPending} onClick={() => cancel.mutate()}>
            Cancel query
          </Button>
        </div>
        <ErrorNotice error={cancel.error} />
      </>
    );
  }
  const open = gaps.filter(({ kind }) => ["unfinished", "not_searched", "partly_read"].includes(kind));
  if (open.length === 0) return null;
  const files = open.reduce((sum, { count }) => sum + count, 0);
  const action = (
    <Button size="small" icon={Play} busy={refresh.isPending} onClick={() => refresh.mutate()}>
      Search remaining files
    </Button>
  );
  return (
    <>
      <Notice tone="warning" action={action}>
        The query has ended, and does not cover {files > 0 ? plural(files, "file") : "some files"}.
      </Notice>
      <ErrorNotice error={refresh.error} />
    </>
  );
}

function Sources({ query }: { query: RuleQuery }) {
  const [isOpen, setOpen] = useState(false);
  const sources = useQuery({ ...querySourcesQuery(useTenant().tenant, query), enabled: isOpen });
  const corpora = query.corpora.join(", ") || "all corpora";
  return (
    <details className="query-sources" onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary className="muted">
        {plural(query.rules, "rule")} for {ENGINES[query.engine as Engine]} in {corpora}, started by{" "}
        <Text value={query.created_by} />
      </summary>
      {isOpen && (
        <Query query={sources}>
          {({ sources: files }) => {
            const text = files.map((file) => file.text).join("\n");
            if (text.length <= MAX_SHOWN_CHARS) return <Code name="rules">{text}</Code>;
            return <p className="muted">The rules are too large to show here.</p>;
          }}
        </Query>
      )}
    </details>
  );
}

function Deployed({ name, deployed }: { name: string; deployed?: Schemas["DeployedQuery"] }) {
  const ruleset = deployed?.name ?? name;
  const links = (
    <>
      <LinkButton size="small" to={`/findings?ruleset=${ruleset}`}>
        Show findings
      </LinkButton>
      <LinkButton size="small" to={`/rules/${ruleset}`}>
        Open ruleset
      </LinkButton>
    </>
  );
  return (
    <>
      <Notice tone="success" title={`${name} is deployed`} action={links}>
        {deployed && ruleset !== name ? (
          <>
            Version {deployed.version} of {ruleset} has its rules, in{" "}
            <Text value={deployed.added_files.join(", ")} mono />. A push replaces all rules of {ruleset}, so add them
            to any copy that you push from.
          </>
        ) : (
          "It is a ruleset that checks every new file, and its matches are findings."
        )}
      </Notice>
      {deployed?.warning && <Notice tone="warning">{describe(deployed.warning)}</Notice>}
      {deployed?.unrouted && <UnroutedNotice ruleset={ruleset} unrouted={deployed.unrouted} />}
    </>
  );
}

/** Explains a link whose query no longer exists. */
function Missing({ name }: { name: string }) {
  const ruleset = useQuery(rulesetQuery(useTenant().tenant, name));
  const action = <LinkButton to={RULES_SEARCH}>Start a query</LinkButton>;
  return (
    <Query query={ruleset}>
      {(found) =>
        found ? (
          <Deployed name={name} />
        ) : (
          <EmptyState icon={SearchX} title="There is no such query" action={action}>
            It has been deleted or added to a ruleset, or has expired. A query is kept for 7 days after it ends.
          </EmptyState>
        )
      }
    </Query>
  );
}
