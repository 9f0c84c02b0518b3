// The rules that matched a file, among which the user chooses the finding to show.

import { Braces } from "lucide-react";
import { useState } from "react";

import { api, type Schemas, unwrap } from "../api/client";
import { type MorePages, usePages } from "../api/pages";
import { FilePath } from "../findings/FilePath";
import { Presence } from "../findings/Presence";
import { RuleName } from "../findings/RuleName";
import { type State, STATE_NAMES, TriageState } from "../findings/TriageState";
import { classes } from "../lib/classes";
import { formatCount, plural } from "../lib/format";
import { joinUrl, useUrlParams, withParams } from "../lib/url";
import { useSightings } from "../reports/queries";
import { groupByReport, ReportToggle } from "../reports/ReportFold";
import { ruleLink } from "../rules/links";
import { useTenant } from "../session/tenant";
import { Badge, Link, LinkButton, Severity, severityRank, ShowMore, Table } from "../ui";
import { SuppressionReason } from "./Answer";
import { Omitted } from "./Omitted";
import { useSightingFilters } from "./queries";

type Finding = Schemas["FindingSummary"];

/** The findings of one rule, under all of the content's paths. */
interface Row {
  /** The findings that are known, starting with the one to show. */
  findings: [Finding, ...Finding[]];
  count: number;
  states: State[];
}

const MAX_RULES = 200;

/** Returns the rows of a file's rules, and the finding that the URL names or else the most severe one. */
export function useChosenFinding(file: Schemas["FileSummary"]) {
  const [params] = useUrlParams();
  const { rows } = useRows(file);
  const chosen = rows.flatMap((row) => row.findings).find(({ id }) => id === params.get("finding"));
  return { rows, current: chosen ?? rows[0]?.findings[0] };
}

export function RuleTable({ file, current }: { file: Schemas["FileSummary"]; current: Finding }) {
  const { rows, groups } = useRows(file);
  const entries = groupByReport(rows, ({ findings: [first] }) => (first.indicator ? first.ruleset : undefined));
  return (
    <div>
      <div className="file-list">
        <Table aria-label="Rules that matched">
          <thead>
            <tr>
              <th>Severity</th>
              <th>Rule</th>
              <th>File</th>
              <th>State</th>
            </tr>
          </thead>
          <tbody>
            {entries.map((entry) => {
              const key = entry[0].findings[0].id;
              return entry.length > 1 ? (
                <ReportRows key={key} rows={entry} sha256={file.sha256} current={current} />
              ) : (
                <RuleRow key={key} row={entry[0]} sha256={file.sha256} current={current} />
              );
            })}
          </tbody>
        </Table>
      </div>
      <Omitted shown={rows.reduce((sum, row) => sum + row.count, 0)} total={file.total_findings} noun="findings" />
      <ShowMore list={groups} noun="rules" />
    </div>
  );
}

/** Returns the rows, most severe first. If the summary omits findings, the server groups them, so no rule is missed. */
function useRows({ sha256, findings, total_findings }: Schemas["FileSummary"]): { rows: Row[]; groups: MorePages } {
  const { tenant } = useTenant();
  const isPartial = total_findings > findings.length;
  const groups = usePages({
    queryKey: [tenant, "findings", "file-rules", sha256],
    fetchPage: (cursor, signal) => {
      const query = { sha256, gone: true, inbox: true, by: "rule" as const, limit: MAX_RULES, cursor };
      const params = { path: { tenant }, query };
      return unwrap(api.GET("/tenants/{tenant}/findings/groups", { params, signal }));
    },
    enabled: isPartial,
  });
  const rows =
    isPartial && groups.first ? groups.items.map((group) => rowOf(group, findings)) : groupFindings(findings);
  const rank = (row: Row) => severityRank(row.findings[0].severity_level);
  return { rows: rows.toSorted((a, b) => rank(b) - rank(a)), groups };
}

function rowOf({ latest, count, states }: Schemas["FindingGroup"], findings: Finding[]): Row {
  const known = findings.filter(({ ruleset, rule }) => ruleset === latest.ruleset && rule === latest.rule);
  return { findings: [latest, ...known], count, states: STATE_NAMES.filter((state) => states[state] > 0) };
}

/** Groups findings by rule and by the content that matched, which differs between the members of an archive. */
function groupFindings(findings: Finding[]): Row[] {
  const rows = new Map<string, Row>();
  for (const finding of findings.toSorted((a, b) => Number(a.gone || a.kept) - Number(b.gone || b.kept))) {
    const key = JSON.stringify([finding.ruleset, finding.rule, finding.member?.sha256 ?? finding.sha256]);
    const row = rows.get(key);
    rows.set(key, {
      findings: row ? [...row.findings, finding] : [finding],
      count: (row?.count ?? 0) + 1,
      states: STATE_NAMES.filter((state) => state === finding.triage.state || row?.states.includes(state)),
    });
  }
  return [...rows.values()];
}

interface RowProps {
  /** The content that the page shows. */
  sha256: string;
  /** The finding whose matches are shown. */
  current: Finding;
}

/** Shows the rules of one report as one row, which unfolds. */
function ReportRows({ rows, sha256, current }: RowProps & { rows: [Row, ...Row[]] }) {
  const findings = rows.flatMap((row) => row.findings);
  const [isOpen, setOpen] = useState(false);
  const [first] = rows[0].findings;
  // Findings have only the report's name. The page has already requested the matches of reports.
  const sightings = useSightings(useSightingFilters(sha256), { isShared: true }).data?.items;
  const title = sightings?.find(({ report }) => report === first.ruleset)?.title ?? first.ruleset;
  const summary = plural(new Set(findings.map(({ rule }) => rule)).size, "indicator");
  const states = STATE_NAMES.filter((state) => rows.some((row) => row.states.includes(state)));
  const paths = new Set(findings.map(({ corpus, path, member }) => JSON.stringify([corpus, path, member?.path])));
  return (
    <>
      <tr aria-current={(!isOpen && findings.includes(current)) || undefined}>
        <td>
          <Severity level={first.severity_level} />
        </td>
        <td>
          <ReportToggle title={title} summary={summary} isOpen={isOpen} onChange={setOpen} />
        </td>
        <Outcome row={{ findings: [first, ...findings.slice(1)], count: paths.size, states }} sha256={sha256} />
      </tr>
      {isOpen &&
        rows.map((row) => <RuleRow key={row.findings[0].id} row={row} sha256={sha256} current={current} isFolded />)}
    </>
  );
}

function RuleRow({ row, sha256, current, isFolded }: RowProps & { row: Row; isFolded?: boolean }) {
  const [params] = useUrlParams();
  const [finding] = row.findings;
  const { id, ruleset, rule, severity_level } = finding;
  return (
    <tr aria-current={row.findings.includes(current) || undefined}>
      <td>
        <Severity level={severity_level} />
      </td>
      <td>
        <div className={classes("row", isFolded && "file-folded")}>
          <Link
            className="file-rule truncate"
            title={`Ruleset ${ruleset}`}
            to={joinUrl(location.pathname, withParams(params, { finding: id }))}
          >
            <RuleName finding={finding} />
          </Link>
          <LinkButton
            className="button-icon"
            variant="ghost"
            icon={Braces}
            aria-label="Open the rule"
            title="Open the rule"
            to={ruleLink(ruleset, rule)}
          />
        </div>
      </td>
      <Outcome row={row} sha256={sha256} />
    </tr>
  );
}

/** The cells with the file and the triage states of a row. */
function Outcome({ row: { findings, count, states }, sha256 }: { row: Row; sha256: string }) {
  const [finding] = findings;
  const suppressed = findings.flatMap(({ suppression }) => suppression ?? []);
  return (
    <>
      <td className="fill">
        <div className="row">
          <FilePath finding={finding} inArchive={finding.sha256 === sha256} />
          {count > 1 && <Badge>{formatCount(count)} paths</Badge>}
          {findings.every(({ gone, kept }) => gone || kept) && <Presence finding={finding} />}
        </div>
        <SuppressionReason suppression={suppressed[0] ?? null} />
      </td>
      <td>
        <div className="row">
          {states.map((state) => (
            <TriageState key={state} state={state} iconOnly={states.length > 1} />
          ))}
          {suppressed.length > 0 && (
            <Badge>{suppressed.length < findings.length ? "Partly suppressed" : "Suppressed"}</Badge>
          )}
        </div>
      </td>
    </>
  );
}
