// The answer for the file that a text names, and the stored files whose path contains the text.

import type { ReactNode } from "react";

import { Answer } from "../files/Answer";
import { plural } from "../lib/format";
import { Card, ErrorState, LinkButton, Loading, Notice } from "../ui";
import { Hints } from "./Hints";
import { type PathLookup, usePathLookup } from "./lookup";
import { LookupStatus } from "./LookupStatus";
import { namedPlaces } from "./named";
import { PlaceLink, placePage, PlaceTable } from "./Places";
import { Absence } from "./Verdict";

/** `children` are the other results for the text. They go between the answer and the list. */
export function PathResults({ text, run, children }: { text: string; run: number; children?: ReactNode }) {
  // The URL of a corpus has this scheme, but the paths of its files do not.
  const path = text.replace(/^file:\/\/(?=\/)/, "");
  const lookup = usePathLookup(path, run);
  const { totals, error, retry } = lookup;
  return (
    <>
      <PathAnswers text={path} lookup={lookup} />
      {children}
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
                <Absence verdict={totals.verdict}>
                  No path of a file or archive member contains this text.
                  {!totals.answer && " To see why a file is missing, enter its whole path or URL."}
                </Absence>
              )}
            </>
          ) : error ? (
            <ErrorState error={error} onRetry={retry} />
          ) : (
            <Loading label="Searching paths" />
          )}
        </Card>
      </div>
    </>
  );
}

function PathAnswers({ text, lookup: { totals, query } }: { text: string; lookup: PathLookup }) {
  // A later response may have a newer version of the file.
  if (!totals?.complete) return null;
  const named = namedPlaces(text, totals.places, !totals.truncated);
  if (named.length === 0 && totals.answer) {
    // A web address is usually an indicator, for which "excluded" would be misleading.
    const isIndicator = totals.answer.result === "excluded" && /^h(tt|xx)ps?:/i.test(text);
    return !isIndicator && <Answer answer={totals.answer} query={query} />;
  }
  return named.map(
    (place) =>
      place.answer && (
        <Answer
          key={place.corpus}
          answer={place.answer}
          subject={<PlaceLink place={place} />}
          actions={
            <LinkButton size="small" to={placePage(place)}>
              Open file
            </LinkButton>
          }
          query={query}
        />
      ),
  );
}
