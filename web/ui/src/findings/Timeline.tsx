// The triage decisions, versions and reopenings of a finding, newest first.

import type { ReactNode } from "react";

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { joinUrl, useUrlParams, withParams } from "../lib/url";
import { describe, Link, Text, Time } from "../ui";
import { useHistory } from "./queries";
import { TriageState } from "./TriageState";

const TRANSITIONS = { opened: "Opened", continued: "Continued", reopened: "Reopened" };

export function Timeline({ finding }: { finding: Schemas["FindingSummary"] }) {
  const { data, error } = useHistory(finding.id);
  if (!data) return error && <p className="muted small">The timeline failed to load. {describe(error)}</p>;
  // The form already shows the current decision.
  if (data.timeline.every(({ triage }, index) => index === 0 && triage?.note === finding.triage.note)) return null;
  return (
    <details>
      <summary className="muted small">Timeline ({plural(data.timeline.length, "event")})</summary>
      <ol className="finding-timeline" aria-label="Timeline">
        {data.timeline.map((event, index) => (
          <Entry key={index} event={event} shownId={finding.id} />
        ))}
      </ol>
    </details>
  );
}

function Entry({ event, shownId }: { event: Schemas["FindingEvent"]; shownId: string }) {
  const { kind, time, finding_id: id, triage } = event;
  const lines = triage?.note ? triage.note.split(/\r?\n/) : [];
  return (
    <li>
      <div className="row muted small">
        {kind !== "triage" && <strong>{TRANSITIONS[kind]}</strong>}
        {triage && <TriageState state={triage.state} />}
        {triage?.user && <Text value={triage.user} truncate />}
        <Time value={time} />
        {id && (id === shownId ? <span>This version</span> : <VersionLink id={id}>Show version</VersionLink>)}
      </div>
      {lines.map((line, number) => (
        <p key={number}>
          <Text value={line} />
        </p>
      ))}
    </li>
  );
}

/** Opens another version in the pane, and keeps the list's filter. */
export function VersionLink({ id, children }: { id: string; children: ReactNode }) {
  const [params] = useUrlParams();
  return (
    <Link className="link" to={joinUrl("/findings", withParams(params, { finding: id }))}>
      {children}
    </Link>
  );
}
