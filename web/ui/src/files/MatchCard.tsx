// The matches of one finding in their context, which a worker reads from the file.

import type { Schemas } from "../api/client";
import { joinUrl, useUrlParams, withParams } from "../lib/url";
import { Button, Card, EmptyState, Notice, Query, Segmented, Text } from "../ui";
import { useMatchContext, windowsOf } from "./context";
import { isText, MATCH_FORMATS, MatchView } from "./MatchView";

interface MatchCardProps {
  finding: Schemas["FindingSummary"];
  /** Whether the page's text view can show the content that matched. */
  hasTextView: boolean;
}

export function MatchCard({ finding: { id, rule, indicator, member, size }, hasTextView }: MatchCardProps) {
  const [params, update] = useUrlParams();
  const query = useMatchContext(id);
  const windows = query.data ? windowsOf(query.data) : [];
  const chosen = MATCH_FORMATS.find(({ value }) => value === params.get("view"))?.value;
  const format = chosen ?? (isText(windows) ? "text" : "hex");
  const textLink = (offset: number) =>
    joinUrl(location.pathname, withParams(params, { tab: "text", finding: id, offset: String(offset) }));
  const retry = (
    <Button size="small" busy={query.isFetching} onClick={() => query.refetch()}>
      Try again
    </Button>
  );
  return (
    <Card
      title={
        <>
          Matches of <Text value={indicator ?? rule} />{" "}
          {member && (
            <span className="muted">
              in <Text value={member.path.join(" › ")} />
            </span>
          )}
        </>
      }
      flush
      actions={
        windows.length > 0 && (
          <Segmented
            label="Format"
            value={format}
            options={MATCH_FORMATS}
            onChange={(view) => update({ view }, { replace: true })}
          />
        )
      }
    >
      <Query query={query}>
        {({ unavailable_reason, truncated, head_hex }) => (
          <>
            {unavailable_reason && (
              <Notice tone="warning" title="Only the matched bytes are shown" action={retry}>
                <Text value={unavailable_reason} />
              </Notice>
            )}
            {windows.length > 0 ? (
              <MatchView
                windows={windows}
                format={format}
                size={member?.size ?? size}
                textLink={hasTextView ? textLink : undefined}
              />
            ) : (
              <EmptyState title="No matched bytes">The rule's condition matched without a pattern.</EmptyState>
            )}
            {head_hex && (
              <p className="file-note muted small">
                The rule's condition matched without a pattern. This is the start of the file.
              </p>
            )}
            {truncated && <p className="file-note muted small">Only {windows.length} of the matches are shown.</p>}
          </>
        )}
      </Query>
    </Card>
  );
}
