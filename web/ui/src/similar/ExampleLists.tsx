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

/** Names a file whose hash is not recorded. A member's own name is unknown. */
function describePlace({ path, file_sha256 }: Schemas["SimilarPlace"]): string {
  return `${file_sha256 ? "Member of " : ""}${fileName(path, undefined)}`;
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
        const named = examples.places.find(({ sha256 }) => sha256 === hash);
        const name = place ? fileName(place.path, place.member) : named && describePlace(named);
        const short = hash.slice(0, 12);
        return (
          <li key={hash} className="row">
            <Link className="row" to={filePage(place?.sha256 ?? encodeURIComponent(hash), named)}>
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
