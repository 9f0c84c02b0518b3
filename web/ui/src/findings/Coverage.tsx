// Explains why findings may be missing from a list, and why a list is empty.

import { CircleCheck, Inbox, SearchX } from "lucide-react";

import type { Schemas } from "../api/client";
import { Hints } from "../find/Hints";
import { classify } from "../find/value";
import { formatCount, plural } from "../lib/format";
import { joinUrl, useUrlParams, withParams } from "../lib/url";
import { Button, EmptyState, LinkButton, Notice, Progress, Text } from "../ui";
import { isFiltered, NO_FILTER } from "./filter";
import { useHiddenCounts } from "./Hidden";

type Props = { coverage: Schemas["FindingsCoverage"] };

/** `open` shows the reasons without a click. */
export function Coverage({ coverage: { indexed, pending, warnings }, open }: Props & { open?: boolean }) {
  if (pending === 0 && warnings.length === 0) return null;
  return (
    <div className="findings-notices">
      {pending > 0 && (
        <Notice tone="accent">
          Indexed {formatCount(indexed)} of {plural(indexed + pending, "finding")}. The list is incomplete until
          indexing ends.
          <Progress label="Indexing" value={indexed / (indexed + pending)} />
        </Notice>
      )}
      {warnings.length > 0 && (
        <Notice tone="warning">
          <details open={open}>
            <summary>Some findings may be missing ({plural(warnings.length, "reason")})</summary>
            {warnings.map((warning, index) => (
              <p key={index}>
                <Text value={warning} />
              </p>
            ))}
          </details>
        </Notice>
      )}
    </div>
  );
}

export function NoFindings({ coverage }: Props) {
  return (
    <>
      <FilterHints coverage={coverage} />
      <EmptyList coverage={coverage} />
    </>
  );
}

/** Shows the values of the filter that cannot match. */
function FilterHints({ coverage: { hints } }: Props) {
  const [params, update] = useUrlParams();
  const { kind, text } = classify(params.get("text") ?? "");
  const isHash = kind === "sha1" || kind === "md5_or_id";
  if (!isHash && !hints?.length) return null;
  const lookUp = (
    <LinkButton size="small" to={joinUrl("/find", withParams("", { q: text }))}>
      Look it up
    </LinkButton>
  );
  const filterByRule = ({ rule }: Schemas["Hint"]) =>
    rule && (
      <Button size="small" onClick={() => update({ rule, text: params.has("rule") ? params.get("text") : null })}>
        Filter by this rule
      </Button>
    );
  return (
    <div className="findings-hints stack">
      {isHash ? (
        // The server's hint names commands, but the Find page does the same.
        <Notice tone="warning" action={lookUp}>
          This looks like a hash or a finding ID, and no path or note contains it. A look-up shows whether it is known.
        </Notice>
      ) : (
        <Hints hints={hints} action={filterByRule} />
      )}
    </div>
  );
}

function EmptyList({ coverage }: Props) {
  const [params, update] = useUrlParams();
  const filtered = isFiltered(params);
  const partial = coverage.pending > 0 || coverage.warnings.length > 0;
  const hidden = useHiddenCounts();
  // Until the counts arrive, the list may be empty only because findings are hidden.
  const mayHide = !hidden || hidden.closed + hidden.suppressed > 0;
  const [icon, title] = filtered
    ? [SearchX, "No findings match these filters"]
    : mayHide
      ? [partial ? Inbox : CircleCheck, "No open findings"]
      : [Inbox, "No findings yet"];
  const action = filtered ? (
    <Button onClick={() => update(NO_FILTER)}>Clear filters</Button>
  ) : partial ? (
    <LinkButton to="/hunts">View hunts</LinkButton>
  ) : mayHide ? null : (
    <LinkButton to="/rules" variant="primary">
      Go to rules
    </LinkButton>
  );
  return (
    <EmptyState icon={icon} title={title} action={action}>
      {partial && <p>The results are incomplete, as the notice above explains.</p>}
      {!partial && !filtered && !mayHide && (
        <p>A finding appears here when a rule matches a file in one of your corpora.</p>
      )}
      {params.get("gone") !== "true" && (
        <button type="button" className="link" onClick={() => update({ gone: "true" })}>
          Include files that are gone
        </button>
      )}
    </EmptyState>
  );
}
