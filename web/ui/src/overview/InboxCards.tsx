// The numbers of the inbox. Each links to the list of exactly the findings that it counts.

import type { Schemas } from "../api/client";
import { inboxLink } from "../findings/filter";
import { OPEN_STATES, STATE_NAMES } from "../findings/TriageState";
import { formatCount, formatUtcDay, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Card, describe, Link, LinkButton, Notice, Severity, Stat } from "../ui";
import { FindingTable } from "./RecentFindings";

type Summary = Schemas["InboxSummary"];
type Day = Schemas["InboxDay"];

const KINDS = ["open", "closed"] as const;
const CLOSED_STATES = STATE_NAMES.filter((state) => !OPEN_STATES.includes(state));

export function InboxStats({ summary, hint }: { summary: Summary | undefined; hint: string }) {
  const { user } = useTenant();
  const value = (count: number | undefined, to: string) =>
    count === undefined ? "–" : <Link to={to}>{formatCount(count)}</Link>;
  const isIncomplete = Boolean(summary?.coverage.warnings.length);
  return (
    <>
      <Stat
        label="Open findings"
        value={value(summary?.open, inboxLink())}
        tone={isIncomplete && summary?.open === 0 ? "warning" : undefined}
        hint={isIncomplete ? `${hint} · incomplete` : hint}
      />
      <Stat
        label="Assigned to me"
        value={value(summary?.assigned_to_me, inboxLink({ assignee: user }))}
        hint="New or in progress"
      />
    </>
  );
}

export function InboxCards({ summary }: { summary: Summary }) {
  const { open, trend, newest, coverage } = summary;
  const all = (
    <LinkButton variant="ghost" size="small" to={inboxLink()}>
      Show all findings
    </LinkButton>
  );
  return (
    <>
      {coverage.warnings.length > 0 ? (
        <Notice
          tone={open === 0 ? "warning" : "neutral"}
          title={open === 0 ? "No open findings, but the results are incomplete" : undefined}
        >
          {open > 0 && "Some findings may be missing. "}
          {describe(coverage.warnings.join("; "))}.
        </Notice>
      ) : (
        open === 0 && <Notice tone="success">No open findings, and no file is waiting or failed to scan.</Notice>
      )}
      {(open > 0 || trend.some(({ closed }) => closed > 0)) && (
        <div className="overview-inbox">
          <Severities summary={summary} />
          <Trend days={trend} />
        </div>
      )}
      {newest.length > 0 && (
        <Card title="Recent findings" actions={all} flush>
          <FindingTable label="Recent findings" findings={newest} />
        </Card>
      )}
    </>
  );
}

function Severities({ summary: { severities } }: { summary: Summary }) {
  const peak = Math.max(...severities.map(({ count }) => count), 1);
  return (
    <Card title="Open by severity" flush>
      <ul className="overview-severities">
        {severities.map(({ value, count }) => (
          <li key={value}>
            <Link className="overview-severity" to={inboxLink({ severity: value })}>
              <Severity level={value} />{" "}
              <span className="overview-bar">
                {count > 0 && <span style={{ width: `${(count / peak) * 100}%` }} />}
              </span>
              <span className="num">{formatCount(count)}</span>
            </Link>
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Closed findings are counted even if their files are gone, as they often are once a finding is resolved. */
function trendLink(kind: (typeof KINDS)[number], { since, until }: Pick<Day, "since" | "until">): string {
  return inboxLink({ since, until, ...(kind === "closed" && { state: CLOSED_STATES, gone: "true" }) });
}

function Trend({ days }: { days: Day[] }) {
  const [first, last] = [days[0], days.at(-1)];
  if (!first || !last) return null;
  const peak = Math.max(...days.map(({ open, closed }) => open + closed), 1);
  const totals = KINDS.map((kind) => (
    <Link
      key={kind}
      className="overview-legend row small"
      to={trendLink(kind, { since: first.since, until: last.until })}
    >
      <span className={`dot overview-${kind}`} />
      {formatCount(days.reduce((total, day) => total + day[kind], 0))} {kind}
    </Link>
  ));
  return (
    <Card title={`Last ${days.length} days`} actions={totals}>
      <figure className="overview-trend" aria-label="Findings by the day on which they first matched">
        <div className="overview-days">
          {days.map((day) => (
            <DayBar key={day.since} day={day} peak={peak} />
          ))}
        </div>
        <figcaption className="muted small num">
          <span>{formatUtcDay(new Date(first.since))}</span>
          <span>By day of first match (UTC)</span>
          <span>{formatUtcDay(new Date(last.since))}</span>
        </figcaption>
      </figure>
    </Card>
  );
}

function DayBar({ day, peak }: { day: Day; peak: number }) {
  return (
    <div>
      {KINDS.filter((kind) => day[kind] > 0).map((kind) => {
        const label = `${plural(day[kind], `${kind} finding`)} from ${formatUtcDay(new Date(day.since))}`;
        return (
          // The inbox's time menu offers the same filter to the keyboard, without 60 tab stops.
          <Link
            key={kind}
            className={`overview-${kind}`}
            style={{ height: `${(day[kind] / peak) * 100}%` }}
            to={trendLink(kind, day)}
            tabIndex={-1}
            title={label}
            aria-label={label}
          />
        );
      })}
    </div>
  );
}
