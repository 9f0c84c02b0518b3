// The table of rules, with sortable columns and a checkbox in each row.

import "./catalog.css";

import { ArrowDown, ArrowUp } from "lucide-react";

import type { Schemas } from "../../api/client";
import { classes } from "../../lib/classes";
import { formatCount, formatDuration, formatPercent, plural } from "../../lib/format";
import { visible } from "../../lib/text";
import { useUrlParams } from "../../lib/url";
import { Severity, Table, Text, Time } from "../../ui";
import { keyOf, type Rule, type RuleFilter, type Sort } from "./list";
import { RuleSummary } from "./RuleSummary";
import type { Selection } from "./selection";

const ORIGINS = { override: "Overridden", ruleset_default: "Ruleset default", rule: undefined };

interface RuleTableProps {
  rules: Rule[];
  filter: RuleFilter;
  selection: Selection;
}

export function RuleTable({ rules, filter, selection }: RuleTableProps) {
  const selected = rules.filter(selection.has).length;
  return (
    <Table className="table-links catalog-table" aria-label="Matching rules">
      <thead>
        <tr>
          <td className="catalog-check">
            <label>
              <input
                ref={(input) => void (input && (input.indeterminate = selected > 0 && selected < rules.length))}
                type="checkbox"
                aria-label="Select the rules shown"
                checked={selected === rules.length}
                onChange={selection.toggleRows}
              />
            </label>
          </td>
          <SortHeading label="Rule" sort="name" filter={filter} />
          <th scope="col" className="catalog-ruleset">
            Ruleset
          </th>
          <SortHeading label="Severity" sort="severity" filter={filter} className="catalog-severity" />
          <SortHeading label="Findings" sort="findings" filter={filter} className="catalog-number num" />
          <SortHeading label="False positives" sort="false_positives" filter={filter} className="catalog-wide num" />
          <SortHeading label="Cost" sort="cost" filter={filter} className="catalog-number num" />
          <SortHeading label="Changed" sort="changed" filter={filter} className="catalog-wide num" />
        </tr>
      </thead>
      <tbody>
        {rules.map((rule) => (
          <Row key={keyOf(rule)} rule={rule} selection={selection} />
        ))}
      </tbody>
    </Table>
  );
}

interface SortHeadingProps {
  label: string;
  sort: Sort;
  filter: RuleFilter;
  className?: string;
}

/** A click sorts by the column, a second one reverses the order, and a third one restores the default order. */
function SortHeading({ label, sort, filter, className }: SortHeadingProps) {
  const [, update] = useUrlParams();
  const [first, second] = sort === "name" ? ["asc", "desc"] : ["desc", "asc"];
  const order = filter.sort === sort ? (filter.order ?? first) : undefined;
  const next = order === second ? { sort: null, order: null } : { sort, order: order && second };
  const Arrow = order === "asc" ? ArrowUp : ArrowDown;
  return (
    <th
      scope="col"
      className={className}
      aria-sort={order ? (order === "asc" ? "ascending" : "descending") : undefined}
    >
      <button type="button" className="catalog-sort" onClick={() => update(next)}>
        {label}
        {order && <Arrow />}
      </button>
    </th>
  );
}

function Row({ rule, selection }: { rule: Rule; selection: Selection }) {
  const { name, ruleset, ruleset_state, file, line, severity, severity_from, findings, cost } = rule;
  const origin = severity_from && ORIGINS[severity_from];
  return (
    <tr className={classes(selection.has(rule) && "catalog-selected")}>
      <td className="catalog-check">
        <label>
          <input
            type="checkbox"
            aria-label={`Select ${name} in ${ruleset}/${visible(file)}`}
            checked={selection.has(rule)}
            onChange={({ nativeEvent }) => selection.toggle(rule, (nativeEvent as MouseEvent).shiftKey)}
          />
        </label>
      </td>
      <td className="catalog-rule">
        <RuleSummary rule={rule} />
      </td>
      <td>
        <div className="truncate">
          {ruleset}
          {ruleset_state !== "active" && <span className="muted"> ({ruleset_state})</span>}
        </div>
        <div className="catalog-detail muted small">
          <Text value={`${file}:${line}`} truncate />
        </div>
      </td>
      <td>
        <Severity level={severity} />
        {origin && <div className="muted small">{origin}</div>}
      </td>
      <td className={classes("num", !findings?.total && "muted")}>
        {findings ? formatCount(findings.total) : "–"}
        {findings && findings.open > 0 && <div className="muted small">{formatCount(findings.open)} open</div>}
      </td>
      <FalsePositives findings={findings} />
      <td className={classes("num", !cost && "muted")}>
        {cost ? formatCost(cost.time_ns) : "–"}
        {cost && <div className="muted small">{plural(cost.ran, "run")}</div>}
      </td>
      <LastChange change={rule.last_change} />
    </tr>
  );
}

function FalsePositives({ findings }: { findings: Rule["findings"] }) {
  if (!findings || findings.false_positive_share === null) return <td className="num muted">–</td>;
  return (
    <td className="num">
      {formatPercent(findings.false_positive_share)}
      <div className="muted small">of {formatCount(findings.false_positive + findings.resolved)} closed</div>
    </td>
  );
}

function LastChange({ change: { version, at_ms, exact } }: { change: Schemas["RuleLastChange"] }) {
  return (
    <td className="num muted">
      <Time value={new Date(at_ms).toISOString()} />
      <div className="small">
        v{version}
        {!exact && " or earlier"}
      </div>
    </td>
  );
}

function formatCost(nanoseconds: number): string {
  return nanoseconds < 1e6 ? "<1 ms" : formatDuration(nanoseconds / 1e9);
}
