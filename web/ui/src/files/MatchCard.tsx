// The matches of one finding in their context, which a worker reads from the file.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Card, EmptyState, Notice, Query, Segmented, Text } from "../ui";
import { MATCH_FORMATS, MatchView } from "./MatchView";

export function MatchCard({ finding: { id, rule, indicator, member } }: { finding: Schemas["FindingSummary"] }) {
  const { tenant } = useTenant();
  const [params, update] = useUrlParams();
  const format = params.get("view") === "text" ? "text" : "hex";
  const query = useQuery({
    queryKey: [tenant, "files", "context", id],
    queryFn: ({ signal }) =>
      unwrap(api.GET("/tenants/{tenant}/findings/{id}/context", { params: { path: { tenant, id } }, signal })),
    // Each read is audited, and the bytes of a finding never change.
    staleTime: ({ state }) => (state.data?.source === "file" ? Infinity : 0),
  });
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
        <Segmented
          label="Format"
          value={format}
          options={MATCH_FORMATS}
          onChange={(view) => update({ view }, { replace: true })}
        />
      }
    >
      <Query query={query}>
        {({ windows, unavailable_reason, truncated }) => (
          <>
            {unavailable_reason && (
              <Notice tone="warning" title="Only the matched bytes are shown">
                <Text value={unavailable_reason} />
              </Notice>
            )}
            {windows.length > 0 ? (
              <MatchView windows={windows} format={format} />
            ) : (
              <EmptyState title="No matched bytes">The rule's condition matched without a pattern.</EmptyState>
            )}
            {truncated && <p className="file-note muted small">Only the first {windows.length} matches are shown.</p>}
          </>
        )}
      </Query>
    </Card>
  );
}
