// Shows what reports have found on a host, in a file or for a value.

import "./reports.css";

import { useState } from "react";

import type { Schemas } from "../api/client";
import { type MorePages, morePages } from "../api/pages";
import { filePage, unhashedFilePage } from "../files/links";
import { useSteps } from "../find/steps";
import { FilePath } from "../findings/FilePath";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { Badge, Button, Card, describe, Link, Notice, ShowMore, Table, Text, Time } from "../ui";
import { EVIDENCE, Fold, GRADE_NAMES, GRADE_TONES } from "./grades";
import { Notes } from "./Indicator";
import { reportPage, type SightingFilter, useSightings } from "./queries";
import { groupByReport, ReportToggle } from "./ReportFold";

const TITLE = "Found by reports";
const FIRST_ROWS = 10;

/** Renders nothing if every report was checked and none has a match. `foldsReports` gives each report one row. */
export function Sightings({ filters, foldsReports }: { filters: SightingFilter[]; foldsReports?: boolean }) {
  const query = useSightings(filters);
  const { data, error, refetch } = query;
  if (error && !query.isFetchNextPageError) {
    const retry = (
      <Button size="small" onClick={() => refetch()}>
        Retry
      </Button>
    );
    return (
      <Notice tone="warning" title="Reports were not checked" action={retry}>
        {describe(error)}
      </Notice>
    );
  }
  if (!data) return null;
  const { items, total, notes } = data;
  const count = `${total > items.length ? `${formatCount(items.length)} of ` : ""}${plural(total, "match", "matches")}`;
  return (
    <>
      {items.length > 0 && (
        <Card title={TITLE} actions={<span className="muted num">{count}</span>} flush>
          <SightingTable
            items={items}
            pages={morePages(query)}
            showsHost={filters.every(({ host }) => !host)}
            foldsReports={foldsReports}
          />
        </Card>
      )}
      <ReportNotes notes={notes} />
    </>
  );
}

/** Lists the reasons why the matches of some reports are incomplete. */
export function ReportNotes({ notes }: { notes: string[] }) {
  if (notes.length === 0) return null;
  return (
    <Fold title="Report matches may be missing" count={notes.length}>
      <Notes notes={notes} />
    </Fold>
  );
}

interface SightingTableProps {
  items: Schemas["Sighting"][];
  pages: MorePages;
  showsHost: boolean;
  foldsReports?: boolean;
}

function SightingTable({ items, pages, showsHost, foldsReports }: SightingTableProps) {
  const entries = groupByReport(items, ({ report }) => (foldsReports ? report : undefined));
  const { shown, more } = useSteps(entries, FIRST_ROWS);
  return (
    <>
      <Table className="report-results" aria-label={TITLE}>
        <thead>
          <tr>
            <th className="fill">Indicator and report</th>
            <th>Evidence</th>
            <th className="fill">Where</th>
            <th className="num">File first seen</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((entry, index) =>
            entry.length > 1 ? (
              <ReportRows key={index} sightings={entry} showsHost={showsHost} />
            ) : (
              <SightingRow key={index} sighting={entry[0]} showsHost={showsHost} />
            ),
          )}
        </tbody>
      </Table>
      {more || <ShowMore list={pages} noun="matches" />}
    </>
  );
}

interface ReportRowsProps {
  /** The matches of one report, best first. */
  sightings: [Schemas["Sighting"], ...Schemas["Sighting"][]];
  showsHost: boolean;
}

/** Shows the matches of one report as one row, which unfolds. */
function ReportRows({ sightings, showsHost }: ReportRowsProps) {
  const [isOpen, setOpen] = useState(false);
  const [{ title, grade }] = sightings;
  const summary = plural(new Set(sightings.map(({ indicator }) => indicator)).size, "indicator");
  const paths = new Set(sightings.map(({ corpus, path, member }) => JSON.stringify([corpus, path, member])));
  const times = sightings.flatMap(({ first_seen }) => first_seen ?? []);
  const [earliest = null] = times.toSorted((a, b) => Date.parse(a) - Date.parse(b));
  return (
    <>
      <tr>
        <th scope="row" className="fill">
          <ReportToggle title={title} summary={summary} isOpen={isOpen} onChange={setOpen} />
        </th>
        <td>
          <Badge tone={GRADE_TONES[grade]}>{GRADE_NAMES[grade]}</Badge>
        </td>
        <td className="fill muted">{plural(paths.size, "path")}</td>
        <td className="num muted">
          <Time value={earliest} exact />
        </td>
      </tr>
      {isOpen &&
        sightings.map((sighting, index) => <SightingRow key={index} sighting={sighting} showsHost={showsHost} />)}
    </>
  );
}

function pageOf(sighting: Schemas["Sighting"]): string {
  if (sighting.sha256) return filePage(sighting.sha256, sighting);
  // The path of a gone file may hold other content by now.
  return sighting.gone ? reportPage(sighting.report) : unhashedFilePage(sighting);
}

function SightingRow({ sighting, showsHost }: { sighting: Schemas["Sighting"]; showsHost: boolean }) {
  const { report, title, indicator, label, grade, evidence, host, corpus, path, member, gone, first_seen } = sighting;
  return (
    <tr>
      <th scope="row" className="fill">
        <Text value={indicator} mono truncate />
        {label && label !== indicator && label !== title && (
          <div className="muted small">
            <Text value={label} truncate />
          </div>
        )}
        <Link className="link small" to={reportPage(report)}>
          <Text value={title} truncate />
        </Link>
      </th>
      <td>
        <Badge tone={GRADE_TONES[grade]}>{GRADE_NAMES[grade]}</Badge>
      </td>
      <td className="fill">
        <div className="row wrap">
          {showsHost && host && <HostLink host={host} />}
          <span className="muted">{EVIDENCE[evidence]}</span>
          <Link className="file-link spacer" to={pageOf(sighting)}>
            <FilePath finding={{ corpus, path, member: { path: member } }} host={host} />
          </Link>
          {gone && <Badge>Gone</Badge>}
        </div>
      </td>
      <td className="num muted">
        <Time value={first_seen} exact />
      </td>
    </tr>
  );
}
