// Shows what a draft loses: the headline, a table of the rules, and the files that no longer match.

import "./test.css";

import { useState } from "react";

import type { Schemas } from "../../api/client";
import { Gaps } from "../../find/Verdict";
import { formatCount, plural } from "../../lib/format";
import { Badge, Button, describe, Notice, Table, Text, type Tone } from "../../ui";
import { FileLink, TestSection } from "./TestLists";

type Result = Schemas["Comparison"];
type ComparedFile = Schemas["ComparedFile"];

const TONES: Record<Result["verdict"], Tone> = { safe: "success", unknown: "warning", loses: "danger" };
const COLUMNS = [
  ["kept", "Kept"],
  ["fixed", "Fixed"],
  ["moved", "Moved"],
  ["lost", "Lost"],
  ["unknown", "Unknown"],
] as const;
const STATUSES: Record<string, string> = {
  open: "Open",
  resolved: "Resolved",
  false_positive: "False positive",
  suppressed: "Suppressed",
};
const FIRST_RULES = 5;
/** Number of identifiers that are shown of the matching strings, and of the missing ones. */
const MAX_STRINGS = 24;

export function Comparison({ comparison }: { comparison: Result }) {
  const { verdict, headline, ruleset, version, counts, gaps, notes } = comparison;
  // Without a ruleset, the rules are listed only for their named samples.
  if (ruleset === null && comparison.rules.length === 0) return null;
  const files = (result: ComparedFile["result"]) => comparison.files.filter((file) => file.result === result);
  const lists = [
    ["Lost findings", files("lost"), counts.lost],
    ["Missed samples", files("sample_missed"), counts.samples_missed],
    ["Not checked", files("unknown"), counts.unknown + counts.samples_unknown],
    ["Fixed false positives", files("fixed"), counts.fixed],
    ["Moved findings", files("moved"), counts.moved],
  ] as const;
  return (
    <section className="test-comparison stack" aria-label="What this change loses">
      <Notice tone={TONES[verdict]} title={headline.replace(/^./, (letter) => letter.toUpperCase())}>
        {version !== null && (
          <p className="small">
            Compared with version {version}: {plural(comparison.changed_rules, "rule")} changed,{" "}
            {formatCount(comparison.added_rules)} added, {formatCount(comparison.removed_rules)} removed.
          </p>
        )}
        {[...gaps.filter((gap) => !headline.endsWith(gap)), ...notes].map((text) => (
          <p key={text} className="small">
            {describe(text)}.
          </p>
        ))}
      </Notice>
      <Gaps gaps={comparison.sample_gaps} />
      {ruleset !== null && <RuleTable rules={comparison.rules} />}
      {lists.map(([title, items, total]) => (
        <TestSection key={title} title={title} items={items} total={total}>
          {(file) => <FileRow file={file} />}
        </TestSection>
      ))}
    </section>
  );
}

function RuleTable({ rules }: { rules: Schemas["ComparedRule"][] }) {
  const [expanded, setExpanded] = useState(false);
  if (rules.length === 0) return null;
  // The panel beside the editor is narrow, so rare results get a column only if they occur.
  const columns = COLUMNS.filter(
    ([key]) => (key !== "moved" && key !== "unknown") || rules.some(({ counts }) => counts[key] > 0),
  );
  return (
    <div>
      <Table className="test-table" aria-label="Findings by rule">
        <thead>
          <tr>
            <th>Rule</th>
            {columns.map(([key, label]) => (
              <th key={key} className="num">
                {label}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rules.slice(0, expanded ? undefined : FIRST_RULES).map((rule) => (
            <tr key={`${rule.namespace}:${rule.rule}`}>
              <th scope="row" className="fill">
                <Text value={rule.rule} mono truncate />
                <div className="muted small truncate">{describeRule(rule)}</div>
              </th>
              {columns.map(([key]) => (
                <td key={key} className={rule.counts[key] > 0 ? "num" : "num muted"}>
                  {key === "lost" && rule.counts.lost > 0 ? (
                    <Badge tone="danger">{formatCount(rule.counts.lost)}</Badge>
                  ) : (
                    formatCount(rule.counts[key])
                  )}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </Table>
      {rules.length > FIRST_RULES && (
        <Button variant="ghost" size="small" aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
          {expanded ? "Show fewer rules" : `Show ${plural(rules.length, "rule")}`}
        </Button>
      )}
    </div>
  );
}

function describeRule({ change, left_out, counts }: Schemas["ComparedRule"]): string {
  const samples = [
    [counts.samples_missed, "missed"],
    [counts.samples_matched, "matched"],
    [counts.samples_unknown, "not checked"],
    [counts.samples_not_stored, "not stored"],
  ] as const;
  return [
    { added: "Added", changed: "Changed", removed: "Removed" }[change],
    ...(left_out ? [`${left_out}, so left out`] : []),
    ...samples.filter(([count]) => count > 0).map(([count, result]) => `${plural(count, "sample")} ${result}`),
  ].join(" · ");
}

function FileRow({ file }: { file: ComparedFile }) {
  const { rule, corpus, status, moved_to, reason, strings } = file;
  const details = [moved_to ? `${rule} → ${moved_to}` : rule, corpus, reason].filter(Boolean).join(" · ");
  return (
    <>
      <div className="row">
        <FileLink file={file} />
        {status && <Badge>{STATUSES[status] ?? status}</Badge>}
      </div>
      <div className="test-details small">
        <span className="muted">
          <Text value={details} />
        </span>
        {strings && <Strings label="Matching" identifiers={strings.matching} tone="success" />}
        {strings && <Strings label="Missing" identifiers={strings.missing} tone="neutral" />}
      </div>
    </>
  );
}

function Strings({ label, identifiers, tone }: { label: string; identifiers: string[]; tone: Tone }) {
  if (identifiers.length === 0) return null;
  return (
    <div className="test-strings" role="group" aria-label={`${label} strings`}>
      <span className="muted">{label}</span>
      {identifiers.slice(0, MAX_STRINGS).map((identifier) => (
        <Badge key={identifier} tone={tone}>
          <Text value={identifier} mono />
        </Badge>
      ))}
      {identifiers.length > MAX_STRINGS && <span className="muted">and {identifiers.length - MAX_STRINGS} more</span>}
    </div>
  );
}
