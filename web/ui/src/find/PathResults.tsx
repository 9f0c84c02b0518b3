// The stored files whose path contains a text.

import { plural } from "../lib/format";
import { Card, ErrorState, Loading, Notice } from "../ui";
import { Hints } from "./Hints";
import { usePathLookup } from "./lookup";
import { LookupStatus } from "./LookupStatus";
import { PlaceTable } from "./Places";
import { Absence } from "./Verdict";

export function PathResults({ text, run }: { text: string; run: number }) {
  const lookup = usePathLookup(text, run);
  const { totals, error, retry } = lookup;
  return (
    <div className="find-paths">
      <Card title="Paths" flush>
        {totals ? (
          <>
            <LookupStatus {...lookup} />
            <Hints hints={totals.hints} />
            {totals.truncated && (
              <Notice>
                More than {plural(totals.places.length, "file")} match. Type more of the path to see fewer.
              </Notice>
            )}
            {totals.places.length > 0 && <PlaceTable label="Paths" places={totals.places} pages={lookup.more} />}
            {totals.places.length === 0 && totals.complete && (
              <Absence verdict={totals.verdict}>No path of a stored file or archive member contains this text.</Absence>
            )}
          </>
        ) : error ? (
          <ErrorState error={error} onRetry={retry} />
        ) : (
          <Loading label="Searching paths" />
        )}
      </Card>
    </div>
  );
}
