// Lists the samples and the rejected files, and takes them back.

import { X } from "lucide-react";

import type { Schemas } from "../api/client";
import { filePage } from "../files/links";
import { useHashLookup } from "../find/lookup";
import { fileName } from "../findings/FilePath";
import { visible } from "../lib/text";
import { Facts, IconButton, Link, Text } from "../ui";
import { type Examples, useRejected, useSamples } from "./examples";

export function ExampleLists() {
  const samples = useSamples();
  const rejected = useRejected();
  // The look-up only supplies names. If it fails, the hashes remain.
  const results = useHashLookup([...samples.hashes, ...rejected.hashes].join(" "), 1).totals?.results ?? [];
  const places = new Map(results.map(({ hash, places }) => [hash, places[0]]));
  const hasSeveral = samples.hashes.length > 1;
  return (
    <Facts
      items={[
        [
          hasSeveral ? "Samples" : "Sample",
          <ExampleList label="Samples" examples={samples} places={places} action={hasSeveral ? "Remove" : undefined} />,
        ],
        rejected.hashes.length > 0 && [
          "Rejected",
          <ExampleList label="Rejected files" examples={rejected} places={places} action="Take back" />,
        ],
      ]}
    />
  );
}

interface ExampleListProps {
  label: string;
  examples: Examples;
  /** A place of each hash. */
  places: Map<string, Schemas["FilePlace"] | undefined>;
  /** Names the button that removes a file. Without it, there is none. */
  action: string | undefined;
}

function ExampleList({ label, examples, places, action }: ExampleListProps) {
  return (
    <ul className="similar-examples row wrap" aria-label={label}>
      {examples.hashes.map((hash) => {
        const place = places.get(hash);
        const name = place && fileName(place.path, place.member);
        const short = hash.slice(0, 12);
        return (
          <li key={hash} className="row">
            <Link className="row" to={filePage(place?.sha256 ?? encodeURIComponent(hash))}>
              {name && <Text value={name} truncate />}
              <span className="muted">
                <Text value={short} mono />
              </span>
            </Link>
            {action && (
              <IconButton
                icon={X}
                size="small"
                label={`${action} ${visible(name ?? short)}`}
                onClick={() => examples.remove(hash)}
              />
            )}
          </li>
        );
      })}
    </ul>
  );
}
