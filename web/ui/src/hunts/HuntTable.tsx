// Lists hunts with their progress.

import { TriangleAlert } from "lucide-react";

import { CorpusLink } from "../corpora/CorpusLink";
import { formatBytes, formatCount, formatDuration, formatPercent } from "../lib/format";
import { Link, Table, Time } from "../ui";
import { exceptions, progress } from "./outcomes";
import { type Hunt, huntPath } from "./queries";
import { ReceiptBar } from "./Receipt";
import { HuntBadge } from "./Status";

export function HuntTable({ hunts, hidesCorpus }: { hunts: Hunt[]; hidesCorpus?: boolean }) {
  return (
    <Table className="table-links hunts-table" aria-label="Hunts">
      <thead>
        <tr>
          <th>Ruleset</th>
          {!hidesCorpus && <th>Corpus</th>}
          <th>State</th>
          <th className="hunts-receipt">Receipt</th>
          <th className="num">Files</th>
          <th className="num">Findings</th>
          <th className="num">Exceptions</th>
          <th className="num hunts-activity">Activity</th>
        </tr>
      </thead>
      <tbody>
        {hunts.map((hunt) => (
          <HuntRow key={huntPath(hunt)} hunt={hunt} hidesCorpus={hidesCorpus} />
        ))}
      </tbody>
    </Table>
  );
}

function HuntRow({ hunt, hidesCorpus }: { hunt: Hunt; hidesCorpus?: boolean }) {
  const count = (value: number) => <td className={value > 0 ? "num" : "num muted"}>{formatCount(value)}</td>;
  return (
    <tr>
      <th scope="row">
        <Link className="row-link" to={huntPath(hunt)} aria-label={`${hunt.ruleset} in ${hunt.corpus}`}>
          {hunt.ruleset}
        </Link>{" "}
        <span className="muted small">v{hunt.version}</span>
      </th>
      {!hidesCorpus && (
        <td>
          <CorpusLink name={hunt.corpus} />
        </td>
      )}
      <td>
        <div className="row">
          <HuntBadge hunt={hunt} />
          {hunt.warnings.length > 0 && <TriangleAlert className="hunts-warning" role="img" aria-label="Has warnings" />}
        </div>
      </td>
      <td>
        <div className="row">
          <ReceiptBar hunt={hunt} />
          <span className="hunts-percent muted small">{formatPercent(progress(hunt))}</span>
        </div>
      </td>
      {count(hunt.files)}
      {count(hunt.findings)}
      {count(exceptions(hunt))}
      <td className="num muted">
        <Activity hunt={hunt} />
      </td>
    </tr>
  );
}

function Activity({ hunt }: { hunt: Hunt }) {
  const { state, bytes_per_second, seconds_left, caught_up_at, waiting_reason, dataset_check: check } = hunt;
  if (state !== "running") return <Time value={caught_up_at} />;
  if (check.unchecked_files > 0 && !check.delay && hunt.outcomes.pending === 0) return "Checking datasets";
  const rate = bytes_per_second ? `${formatBytes(bytes_per_second)}/s` : "";
  const left = seconds_left === null ? "" : `${formatDuration(seconds_left)} left`;
  return [rate, left].filter(Boolean).join(" · ") || (waiting_reason ? "Waiting" : "–");
}
