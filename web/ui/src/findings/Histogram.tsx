// The number of findings over time. Clicking a bar filters by its interval.

import type { Schemas } from "../api/client";
import { formatDuration, formatMinute, formatSecond, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";

/** The number of bars. Empty ones are added on the left, so that bars always have the same width. */
const BARS = 60;

export function Histogram({ time: { buckets, bucket_seconds } }: { time: Schemas["TimeHistogram"] }) {
  const [, update] = useUrlParams();
  const last = buckets.at(-1);
  if (!last) return null;

  const step = bucket_seconds * 1000;
  const end = Date.parse(last.start) + step;
  const counts = [...Array<number>(Math.max(BARS - buckets.length, 0)).fill(0), ...buckets.map(({ count }) => count)];
  const start = (index: number) => new Date(end - (counts.length - index) * step);
  const peak = Math.max(...counts, 1);
  return (
    <figure className="histogram" aria-label="Findings over time">
      <div className="histogram-bars">
        {counts.map((count, index) => {
          if (count === 0) return <span key={index} />;
          const label = `${plural(count, "finding")} from ${formatSecond(start(index))}`;
          return (
            // The time menu offers the same filter to the keyboard, without 60 tab stops.
            <button
              key={index}
              type="button"
              tabIndex={-1}
              title={label}
              aria-label={label}
              onClick={() => update({ since: start(index).toISOString(), until: start(index + 1).toISOString() })}
            >
              <span style={{ height: `${(count / peak) * 100}%` }} />
            </button>
          );
        })}
      </div>
      <figcaption className="muted num">
        <span>{formatMinute(start(0))}</span>
        <span>{formatDuration(bucket_seconds).replace(/ 0\w$/, "")} per bar</span>
        <span>{formatMinute(new Date(end))}</span>
      </figcaption>
    </figure>
  );
}
