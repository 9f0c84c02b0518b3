// Lists the tenant's rulesets and the user's drafts.

import "./rules.css";

import { useQuery } from "@tanstack/react-query";
import { SearchX } from "lucide-react";

import { huntsQuery } from "../hunts/queries";
import { formatCount } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Badge, Button, EmptyState, Link, SearchInput, Segmented, Text, Time } from "../ui";
import { ENGINES } from "./engine";
import type { Ruleset } from "./queries";
import { PRIORITIES, StateBadge } from "./StateBadge";

const STATES = [
  { value: "", label: "All" },
  { value: "active", label: "Active" },
  { value: "paused", label: "Paused" },
  { value: "retired", label: "Retired" },
];

/** The most rulesets, and the most drafts of new ones, to show above the table of rules. */
const MAX_SHORTCUTS = 3;

interface RulesetListProps {
  rulesets: Ruleset[];
  /** The names of the user's drafts. */
  drafts: string[];
}

export function RulesetList({ rulesets, drafts }: RulesetListProps) {
  const [params, update] = useUrlParams();
  const [search, state] = [params.get("q") ?? "", params.get("state") ?? ""];
  const found = (name: string) => name.includes(search.trim().toLowerCase());
  const shown = rulesets.filter((ruleset) => found(ruleset.name) && (!state || ruleset.state === state));
  const undeployed = state ? [] : undeployedOf(drafts, rulesets).filter(found);
  return (
    <>
      <div className="toolbar">
        <SearchInput label="Search rulesets" value={search} onChange={(q) => update({ q }, { replace: true })} />
        <span className="spacer" />
        <Segmented label="State" value={state} options={STATES} onChange={(state) => update({ state })} />
      </div>
      <div className="table-scroll">
        {shown.length + undeployed.length > 0 ? (
          <RulesetTable rulesets={shown} undeployed={undeployed} drafts={drafts} />
        ) : (
          <EmptyState
            icon={SearchX}
            title="No ruleset matches these filters"
            action={<Button onClick={() => update({ q: null, state: null })}>Clear filters</Button>}
          />
        )}
      </div>
    </>
  );
}

/** Lists the first rulesets whose names contain the search text or, without one, those that have a draft. */
export function RulesetShortcuts({ rulesets, drafts }: RulesetListProps) {
  const search = (useUrlParams()[0].get("q") ?? "").trim().toLowerCase();
  const found = (name: string) => (search ? name.includes(search) : drafts.includes(name));
  const shown = rulesets.filter(({ name }) => found(name)).slice(0, MAX_SHORTCUTS);
  const undeployed = undeployedOf(drafts, rulesets).filter(found).slice(0, MAX_SHORTCUTS);
  if (shown.length + undeployed.length === 0) return null;
  return (
    <div className="rules-shortcuts">
      <RulesetTable rulesets={shown} undeployed={undeployed} drafts={drafts} />
    </div>
  );
}

function undeployedOf(drafts: string[], rulesets: Ruleset[]): string[] {
  return drafts.filter((name) => !rulesets.some((ruleset) => ruleset.name === name));
}

function RulesetTable({
  rulesets,
  undeployed,
  drafts,
}: {
  rulesets: Ruleset[];
  undeployed: string[];
  drafts: string[];
}) {
  const { tenant } = useTenant();
  const hunts = useQuery(huntsQuery(tenant)).data;
  const findings = new Map<string, number>();
  for (const hunt of hunts ?? []) findings.set(hunt.ruleset, (findings.get(hunt.ruleset) ?? 0) + hunt.findings);

  const nameCell = (name: string) => (
    <th scope="row">
      <div className="row">
        <Link className="row-link" to={`/rules/${name}`}>
          {name}
        </Link>
        {drafts.includes(name) && <Badge tone="accent">Draft</Badge>}
      </div>
    </th>
  );
  return (
    <table className="table table-links rules-table" aria-label="Rulesets">
      <thead>
        <tr>
          <th>Ruleset</th>
          <th>State</th>
          <th className="fill">Corpora</th>
          <th>Engine</th>
          <th>Priority</th>
          <th className="num">Findings</th>
          <th className="num">Version</th>
          <th className="num">Deployed</th>
        </tr>
      </thead>
      <tbody>
        {undeployed.map((name) => (
          <tr key={name}>
            {nameCell(name)}
            <td className="muted" colSpan={7}>
              Not deployed
            </td>
          </tr>
        ))}
        {rulesets.map(({ name, state, corpora, engine, priority, version, versions }) => (
          <tr key={name}>
            {nameCell(name)}
            <td>
              <StateBadge state={state} />
            </td>
            <td className="fill muted">
              <Text value={corpora.join(", ") || "All corpora"} truncate />
            </td>
            <td className="muted">{ENGINES[engine]}</td>
            <td className="muted">{PRIORITIES[priority]}</td>
            <td className={findings.get(name) ? "num" : "num muted"}>
              {findings.has(name) ? formatCount(findings.get(name) ?? 0) : "–"}
            </td>
            <td className="num muted">v{version}</td>
            <td className="num muted">
              <Time value={versions[0]?.created_at} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
