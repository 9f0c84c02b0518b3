// Shows the hits of an indicator: a few in its row, and all listed ones with their evidence in a dialog.

import type { Schemas } from "../api/client";
import { filePage, unhashedFilePage } from "../files/links";
import { FilePath, fullPath } from "../findings/FilePath";
import { GoneBadge } from "../findings/Presence";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Dialog, Link, ShowMore, Text, Time } from "../ui";
import { DismissButton } from "./DismissButton";
import { EVIDENCE, Fold, GRADE_NAMES, WEAK_GRADES } from "./grades";
import { HitContext } from "./HitContext";
import { indicatorName } from "./Indicator";
import { usePlaces } from "./queries";

type Result = Schemas["IndicatorResult"];
type Place = Schemas["ReportPlace"];

interface HitsProps {
  report: string;
  result: Result;
}

const PLACES_PER_ROW = 3;

function describeExtent({ place_count, place_count_capped, host_count }: Result): string {
  const hosts = host_count > 0 ? ` on ${plural(host_count, "host")}` : "";
  return `${place_count_capped ? "At least " : ""}${plural(place_count, "file")}${hosts}`;
}

/** Shows the first hits of the best grade. */
export function HitSummary({ result, onOpen }: { result: Result; onOpen: () => void }) {
  return (
    <>
      {result.places
        .filter(({ grade }) => grade === result.grade)
        .slice(0, PLACES_PER_ROW)
        .map((place, index) => (
          <div key={index} className="row wrap">
            <Hit place={place} />{" "}
          </div>
        ))}
      <button type="button" className="link small" aria-haspopup="dialog" onClick={onOpen}>
        {describeExtent(result)}
      </button>
    </>
  );
}

function Hit({ place }: { place: Place }) {
  return (
    <>
      {place.host && <HostLink host={place.host} />}
      <span className="muted">{EVIDENCE[place.evidence]}</span>
      <PlaceLink place={place} />
      {place.gone && <GoneBadge reason={place.gone_reason} />}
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

export function HitsDialog({ report, result: first, onClose }: HitsProps & { onClose: () => void }) {
  const list = usePlaces(report, first);
  const result = { ...first, places: list.items };
  const { places, place_count, place_count_capped, hosts, host_count } = result;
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
      {result.grade === "strong" && <HitList report={report} result={result} grade="strong" />}
      {WEAK_GRADES.map((grade) => {
        const count = places.filter((place) => place.grade === grade).length;
        return (
          count > 0 && (
            <Fold key={grade} title={`${GRADE_NAMES[grade]} matches`} count={count} open={grade === result.grade}>
              <HitList report={report} result={result} grade={grade} />
            </Fold>
          )
        );
      })}
      <ShowMore list={list} noun="files" />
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

function HitList({ report, result, grade }: HitsProps & { grade: Place["grade"] }) {
  const canRead = useTenant().can("Files/Inspect");
  return (
    <ul className="report-hits" aria-label={`Files with ${grade} matches`}>
      {result.places
        .filter((place) => place.grade === grade)
        .map((place, index) => (
          <li key={`${index} ${fullPath(place.path, place.member)}`}>
            <div className="row wrap">
              <Hit place={place} />
              {!result.dismissed && <DismissButton report={report} result={result} place={place} />}
            </div>
            {canRead && place.context && <HitContext report={report} place={place} context={place.context} />}
            <div className="row wrap muted small">
              <span>
                File first seen: <Time value={place.first_seen} exact />
              </span>
              <span>
                File modified: <Time value={place.modified_at} exact />
              </span>
              {place.deleted_at && (
                <span>
                  Gone since: <Time value={place.deleted_at} exact />
                </span>
              )}
            </div>
          </li>
        ))}
    </ul>
  );
}
