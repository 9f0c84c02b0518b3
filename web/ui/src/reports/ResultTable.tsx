// Lists the indicators of a report, each with its verdict, files, hosts and first time.

import { SearchX } from "lucide-react";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { filePage, unhashedFilePage } from "../files/links";
import { useSteps } from "../find/steps";
import { VERDICT_NAMES, VerdictBadge } from "../find/Verdict";
import { FilePath } from "../findings/FilePath";
import { GoneBadge } from "../findings/Presence";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { visible } from "../lib/text";
import { useUrlParams } from "../lib/url";
import { Badge, Card, describe, Dialog, EmptyState, Link, SearchInput, Segmented, Text, Time } from "../ui";
import { hasText, IndicatorName, indicatorName, KIND_NAMES } from "./Indicator";
import type { Answer } from "./queries";

type Result = Schemas["IndicatorResult"];
type Place = Schemas["ReportPlace"];
type Row = Result | Schemas["ReportIndicator"];

const PLACES_PER_ROW = 3;
const MATCHED: Record<string, string> = { hash: "Hash", name: "Name", content: "Content" };

export function ResultTable({ answer: { indicators, excluded } }: { answer: Answer }) {
  const [params, update] = useUrlParams();
  const text = params.get("q") ?? "";
  const viewOf = (value: string, name: string, rows: Row[]) => ({
    value,
    label: `${name} (${formatCount(rows.length)})`,
    rows,
  });
  const all = viewOf("", "All", indicators);
  const views = [
    all,
    ...(["seen", "unknown", "not_seen"] as const).map((verdict) =>
      viewOf(
        verdict,
        VERDICT_NAMES[verdict],
        indicators.filter((result) => result.verdict === verdict),
      ),
    ),
    viewOf("left_out", "Left out", excluded),
  ];
  const view = views.find(({ value }) => value === params.get("show")) ?? all;
  return (
    <Card title="Indicators" flush>
      <div className="toolbar">
        <Segmented
          label="Show"
          value={view.value}
          options={views}
          onChange={(show) => update({ show }, { replace: true })}
        />
        <SearchInput label="Filter indicators" value={text} onChange={(q) => update({ q }, { replace: true })} />
      </div>
      <Rows key={`${view.value} ${text}`} rows={view.rows.filter((row) => hasText(row, text))} />
    </Card>
  );
}

function Rows({ rows }: { rows: Row[] }) {
  const { shown, more } = useSteps(rows);
  const [opened, setOpened] = useState<Result>();
  if (rows.length === 0) return <EmptyState icon={SearchX} title="No indicator matches these filters" />;
  return (
    <>
      <table className="table report-results" aria-label="Indicators">
        <thead>
          <tr>
            <th className="fill">Indicator</th>
            <th>Type</th>
            <th>Result</th>
            <th className="fill">Hosts and files</th>
            <th className="num">File first seen</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((row) => (
            <tr key={`${row.kind} ${row.value}`}>
              <th scope="row" className="fill">
                <IndicatorName indicator={row} />
              </th>
              <td className="muted">{KIND_NAMES[row.kind]}</td>
              <td>{"verdict" in row ? <VerdictBadge verdict={row.verdict} /> : <Badge>Left out</Badge>}</td>
              <td className="fill">
                {"verdict" in row && row.verdict === "seen" ? (
                  <Places result={row} onOpen={() => setOpened(row)} />
                ) : (
                  <Reason text={"verdict" in row ? row.reason : row.excluded} />
                )}
              </td>
              <td className="num muted">
                {"verdict" in row && row.verdict === "seen" && <Time value={row.first_seen} exact />}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {more}
      {opened && <PlacesDialog result={opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function Reason({ text }: { text: string | null | undefined }) {
  if (!text) return null;
  return (
    <div className="report-reason muted">
      <Text value={describe(text)} />
    </div>
  );
}

function describeExtent({ place_count, place_count_capped, host_count }: Result): string {
  const hosts = host_count > 0 ? ` on ${plural(host_count, "host")}` : "";
  return `${place_count_capped ? "At least " : ""}${plural(place_count, "file")}${hosts}`;
}

function Places({ result, onOpen }: { result: Result; onOpen: () => void }) {
  return (
    <>
      {result.places.slice(0, PLACES_PER_ROW).map((place, index) => (
        <div key={index} className="row">
          {place.host && <HostLink host={place.host} />}
          <PlaceLink place={place} />
          {place.gone && <GoneBadge reason={place.gone_reason} />}
        </div>
      ))}
      <button type="button" className="link small" aria-haspopup="dialog" onClick={onOpen}>
        {describeExtent(result)}
      </button>
    </>
  );
}

function PlaceLink({ place: { corpus, path, member, sha256, host } }: { place: Place }) {
  // A member is found by its hash, because the hash of its archive is not known here.
  const stored = member.length === 0 ? { corpus, path } : undefined;
  return (
    <Link className="file-link spacer" to={sha256 ? filePage(sha256, stored) : unhashedFilePage({ corpus, path })}>
      <FilePath finding={{ corpus, path, member: { path: member } }} host={host} />
    </Link>
  );
}

/** Shows all listed places of an indicator, with their times. */
function PlacesDialog({ result, onClose }: { result: Result; onClose: () => void }) {
  const { places, place_count, place_count_capped, hosts, host_count } = result;
  const hasDeleted = places.some(({ gone }) => gone);
  return (
    <Dialog title={visible(indicatorName(result))} onClose={onClose} wide>
      {result.label && result.kind !== "yara_rule" && (
        <p className="muted">
          <Text value={result.label} />
        </p>
      )}
      <p>
        {describeExtent(result)}.
        {(place_count > places.length || place_count_capped) &&
          ` The first ${formatCount(places.length)} are listed. An export has all of them.`}
      </p>
      <div className="report-places" tabIndex={0}>
        <table className="table" aria-label="Files">
          <thead>
            <tr>
              <th className="fill">File</th>
              {host_count > 0 && <th>Host</th>}
              <th>Matched</th>
              <th className="num">File first seen</th>
              <th className="num">File modified</th>
              {hasDeleted && <th className="num">Gone since</th>}
            </tr>
          </thead>
          <tbody>
            {places.map((place, index) => (
              <tr key={index}>
                <th scope="row" className="fill">
                  <PlaceLink place={place} />
                </th>
                {host_count > 0 && (
                  <td>
                    <HostLink host={place.host} />
                  </td>
                )}
                <td className="muted">{MATCHED[place.matched]}</td>
                <td className="num muted">
                  <Time value={place.first_seen} exact />
                </td>
                <td className="num muted">
                  <Time value={place.modified_at} exact />
                </td>
                {hasDeleted && (
                  <td className="num muted">
                    {place.gone && !place.deleted_at ? "Time unknown" : <Time value={place.deleted_at} exact />}
                  </td>
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {place_count > places.length && hosts.length > 0 && (
        <div className="row wrap" role="group" aria-label="Hosts">
          <span className="muted">Hosts:</span>
          {hosts.map((host) => (
            <HostLink key={host} host={host} />
          ))}
          {host_count > hosts.length && (
            <span className="muted">and {formatCount(host_count - hosts.length)} more</span>
          )}
        </div>
      )}
    </Dialog>
  );
}
