// Lists the places that a look-up found.

import type { Schemas } from "../api/client";
import { filePage, unhashedFilePage } from "../files/links";
import { FilePath } from "../findings/FilePath";
import { formatBytes, formatCount } from "../lib/format";
import { Badge, Link, Time } from "../ui";
import { useSteps } from "./steps";

type Place = Schemas["FilePlace"];

export function PlaceTable({ label, places }: { label: string; places: Place[] }) {
  const { shown, more } = useSteps(places);
  return (
    <>
      <table className="table" aria-label={label}>
        <thead>
          <tr>
            <th className="fill">File</th>
            <th>Corpus</th>
            <th className="num">Size</th>
            <th className="num">First seen</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((place, index) => (
            <tr key={index}>
              <th scope="row" className="fill">
                <PlaceLink place={place} />
              </th>
              <td className="muted">{place.corpus}</td>
              <td className="num muted">{formatBytes(place.size)}</td>
              <td className="num muted">{place.first_seen ? <Time value={place.first_seen} exact /> : "Unknown"}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {more}
    </>
  );
}

/** Shows a place, with a link to its page. */
export function PlaceLink({ place }: { place: Place }) {
  const { corpus, path, member, sha256, gone } = place;
  return (
    <div className="row">
      <Link className="file-link spacer" to={sha256 ? filePage(sha256, place) : unhashedFilePage(place)}>
        <FilePath finding={{ corpus, path, member: { path: member } }} />
      </Link>
      {member.length > 0 && <Badge>In an archive</Badge>}
      {!sha256 && <Badge tone="warning">Not hashed</Badge>}
      {gone && <Badge>Deleted</Badge>}
    </div>
  );
}

/** Formats the number of places that still have the content. */
export function formatCopies({ copies, copies_capped }: Schemas["HashResult"]): string {
  return copies_capped ? `At least ${formatCount(copies)} (capped)` : formatCount(copies);
}

/** Shows when a hash was first seen. Files that were stored before times were recorded have none. */
export function FirstSeen({ result: { first_seen, first_seen_is_exact } }: { result: Schemas["HashResult"] }) {
  if (!first_seen) return "Unknown";
  return (
    <>
      <Time value={first_seen} exact />
      {!first_seen_is_exact && " or earlier"}
    </>
  );
}
