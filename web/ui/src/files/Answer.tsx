// The answer for a hash or a path: its result, its findings and each hunt's outcome.

import "./files.css";

import type { ReactNode } from "react";

import type { Schemas } from "../api/client";
import { WithCommands } from "../find/Hints";
import { FilePath } from "../findings/FilePath";
import { inboxLink } from "../findings/filter";
import { KeptBadge } from "../findings/Presence";
import { TriageState } from "../findings/TriageState";
import { outcomeLabel } from "../hunts/outcomes";
import { huntPath } from "../hunts/queries";
import { plural } from "../lib/format";
import { Badge, Button, Card, describe, Link, Notice, Severity, Table, Text, type Tone } from "../ui";
import { Omitted } from "./Omitted";
import { RESULTS } from "./results";

type FileAnswer = Schemas["FileAnswer"];

interface AnswerProps {
  answer: FileAnswer;
  /** Names the file, unless the page does. */
  subject?: ReactNode;
  /** Replaces the plain list of findings with one in which the user can choose a finding. */
  findings?: ReactNode;
  actions?: ReactNode;
  /** The request that returned the answer. */
  query: { refetch: () => unknown; isFetching: boolean };
}

export function Answer({ answer, subject, findings, actions, query }: AnswerProps) {
  const { result, reason, remedy, unexplained, hunts } = answer;
  // A look-up is audited, so only the user repeats it.
  const buttons = (
    <>
      {actions}
      <Button size="small" variant="ghost" busy={query.isFetching} onClick={() => query.refetch()}>
        Check again
      </Button>
    </>
  );
  return (
    <Card title="Result" actions={buttons} flush>
      <div className="answer">
        <div className="answer-result">
          {subject}
          <p className="answer-reason">
            <Badge tone={RESULTS[result].tone} dot>
              {RESULTS[result].label}
            </Badge>{" "}
            <Sentence text={reason} />
          </p>
          <Remedy text={remedy} />
          {unexplained && (
            <Notice tone="warning">
              <Sentence text={unexplained} />
            </Notice>
          )}
        </div>
        {findings ?? <Findings answer={answer} />}
        {hunts.length > 0 && <Hunts answer={answer} />}
      </div>
    </Card>
  );
}

/** Shows the result in a row of a list. */
export function ResultBadge({ answer: { result } }: { answer: FileAnswer }) {
  return <Badge tone={RESULTS[result].tone}>{RESULTS[result].label}</Badge>;
}

/** Shows the reason in a row of a list, unless the result says it all. */
export function ResultReason({ answer }: { answer: FileAnswer | undefined }) {
  if (!answer || answer.result === "clean") return null;
  const reason = answer.result === "unknown" ? (answer.unexplained ?? answer.reason) : answer.reason;
  return (
    <div className="muted small">
      <Text value={describe(reason)} truncate />
    </div>
  );
}

export function SuppressionReason({ suppression }: Pick<Schemas["AnswerFinding"], "suppression">) {
  if (!suppression) return null;
  const text = `${suppression.id ? "Suppressed" : "Rule disabled"}: ${suppression.reason}`;
  return (
    <div className="muted small">
      <Text value={text} truncate />
    </div>
  );
}

function Findings({ answer: { findings, total_findings } }: { answer: FileAnswer }) {
  if (findings.length === 0) return null;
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
            {findings.map((finding, index) => (
              <FindingRow key={index} finding={finding} />
            ))}
          </tbody>
        </Table>
      </div>
      <Omitted shown={findings.length} total={total_findings} noun="findings" />
    </div>
  );
}

function FindingRow({ finding }: { finding: Schemas["AnswerFinding"] }) {
  const { id, ruleset, rule, severity_level, corpus, path, member, gone, kept, state, suppression } = finding;
  return (
    <tr>
      <td>
        <Severity level={severity_level} />
      </td>
      <td>
        <Link className="file-rule truncate" title={`Ruleset ${ruleset}`} to={inboxLink({ finding: id })}>
          {rule}
        </Link>
      </td>
      <td className="fill">
        <div className="row">
          <FilePath finding={{ corpus, path, member: { path: member } }} />
          {kept ? <KeptBadge /> : gone && <Badge>Gone</Badge>}
        </div>
        <SuppressionReason suppression={suppression} />
      </td>
      <td>
        <TriageState state={state} />
      </td>
    </tr>
  );
}

function Hunts({ answer: { hunts, explained_places } }: { answer: FileAnswer }) {
  const hasReasons = hunts.some(({ reason, remedy }) => reason ?? remedy);
  return (
    <div className="file-list">
      <Table className="answer-hunts" aria-label="Outcome of each hunt">
        <thead>
          <tr>
            <th>Hunt</th>
            <th>Version</th>
            <th>Outcome</th>
            {hasReasons && <th className="fill">Reason and remedy</th>}
          </tr>
        </thead>
        <tbody>
          {hunts.map((hunt, index) => (
            <tr key={index}>
              <th scope="row">
                <Link className="link" to={huntPath(hunt)}>
                  {hunt.ruleset} in {hunt.corpus}
                </Link>
              </th>
              <td className="muted">{describeVersion(hunt)}</td>
              <td>
                <Badge tone={toneOf(hunt)}>
                  {hunt.outcome === "no_rules" ? "No rules" : outcomeLabel(hunt.outcome)}
                </Badge>
                {explained_places > 1 && <span className="muted"> in {plural(hunt.places, "place")}</span>}
              </td>
              {hasReasons && (
                <td className="fill">
                  {hunt.reason && <Sentence text={hunt.reason} />}
                  <Remedy text={hunt.remedy} />
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </Table>
    </div>
  );
}

function describeVersion({ version, scanned_version }: Schemas["AnswerHunt"]): string {
  const isCurrent = scanned_version === null || scanned_version === version;
  return isCurrent ? `${version}` : `${version} (last scanned by ${scanned_version})`;
}

function toneOf({ outcome, causes }: Schemas["AnswerHunt"]): Tone {
  if (outcome === "matched") return "danger";
  if (outcome === "pending") return "accent";
  return outcome === "clean" && causes.length === 0 ? "success" : "warning";
}

function Sentence({ text }: { text: string }) {
  return <Text value={`${describe(text)}.`} />;
}

function Remedy({ text }: { text: string | null }) {
  if (!text) return null;
  return (
    <p className="muted">
      <WithCommands message={text} />
    </p>
  );
}
