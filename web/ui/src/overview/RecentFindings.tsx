// Lists the newest findings, each with a link to the inbox.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { FilePath } from "../findings/FilePath";
import { OPEN_FILTER } from "../findings/filter";
import { Presence } from "../findings/Presence";
import { OPEN_STATES } from "../findings/TriageState";
import { joinUrl, withParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Link, Loading, Query, Severity, Time } from "../ui";

interface RecentFindingsProps {
  /** Without a filter, only open findings are listed. */
  filter?: { ruleset: string[]; corpus: string[] };
  /** The number of findings that the hunts report. The list is reloaded sooner while the index has fewer. */
  expected: number;
  limit: number;
}

export function useRecentFindings({ filter, expected, limit }: RecentFindingsProps, enabled = true) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { ...(filter ?? OPEN_FILTER), limit } };
  return useQuery({
    enabled,
    queryKey: [tenant, "findings", "recent", params.query],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings", { params, signal })),
    refetchInterval: ({ state: { data } }) => {
      const indexed = filter ? data?.total : data?.coverage.indexed;
      return (indexed ?? 0) < expected ? 2000 : 10_000;
    },
  });
}

export function RecentFindings(props: RecentFindingsProps) {
  const { filter } = props;
  const findings = useRecentFindings(props);
  return (
    <Query query={findings}>
      {({ items, coverage }) => {
        if (items.length === 0) {
          return coverage.pending > 0 ? (
            <Loading />
          ) : (
            <p className="card-body muted">There are no {filter ? "current" : "open"} findings to show.</p>
          );
        }
        return (
          <table className="table table-links overview-findings" aria-label="Recent findings">
            <thead>
              <tr>
                <th>Severity</th>
                <th>Rule</th>
                <th className="fill">File</th>
                {!filter && <th>Corpus</th>}
                <th className="num">Found</th>
              </tr>
            </thead>
            <tbody>
              {items.map((finding) => (
                <tr key={finding.id}>
                  <td>
                    <Severity level={finding.severity_level} />
                  </td>
                  <th scope="row">
                    <Link
                      className="row-link truncate"
                      to={joinUrl(
                        "/findings",
                        withParams("", { ...filter, finding: finding.id, closed: isOpen(finding) ? null : "true" }),
                      )}
                    >
                      {finding.rule}
                    </Link>
                  </th>
                  <td className="fill">
                    <div className="row">
                      <FilePath finding={finding} />
                      <Presence finding={finding} />
                    </div>
                  </td>
                  {!filter && <td className="muted">{finding.corpus}</td>}
                  <td className="num muted">
                    <Time value={finding.first_found} />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        );
      }}
    </Query>
  );
}

/** Returns whether the inbox shows a finding by default. */
function isOpen({ suppression, triage: { state } }: Schemas["FindingSummary"]): boolean {
  return !suppression && OPEN_STATES.includes(state);
}
