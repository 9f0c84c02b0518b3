// Lists the newest findings, each with a link to the inbox.

import "./overview.css";

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { CorpusLink } from "../corpora/CorpusLink";
import { FilePath } from "../findings/FilePath";
import { inboxLink } from "../findings/filter";
import { Presence } from "../findings/Presence";
import { OPEN_STATES } from "../findings/TriageState";
import { RuleName } from "../findings/RuleName";
import { HostLink } from "../hosts/HostLink";
import { useTenant } from "../session/tenant";
import { Link, Loading, Query, Severity, Table, Time } from "../ui";

type Finding = Schemas["FindingSummary"];
type Filter = { ruleset?: string[]; corpus?: string[]; host?: string[] };

interface RecentFindingsProps {
  filter: Filter;
  /** The number of findings that the hunts report. The list is reloaded sooner while the index has fewer. */
  expected: number;
  limit: number;
}

export function RecentFindings({ filter, expected, limit }: RecentFindingsProps) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { ...filter, limit } };
  const findings = useQuery({
    queryKey: [tenant, "findings", "recent", params.query],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings", { params, signal })),
    refetchInterval: ({ state }) => ((state.data?.total ?? 0) < expected ? 2000 : 10_000),
  });
  return (
    <Query query={findings}>
      {({ items, coverage }) => {
        if (items.length > 0) return <FindingTable label="Recent findings" findings={items} filter={filter} />;
        if (coverage.pending > 0) return <Loading />;
        return <p className="card-body muted">There are no current findings to show.</p>;
      }}
    </Query>
  );
}

/** `filter` applies to the inbox that a row opens. The columns that it fixes are left out. */
export function FindingTable({ label, findings, filter }: { label: string; findings: Finding[]; filter?: Filter }) {
  const showsHost = !filter?.host && findings.some(({ host }) => host);
  const showsCorpus = !filter?.corpus;
  return (
    <Table className="table-links overview-findings" aria-label={label}>
      <thead>
        <tr>
          <th>Severity</th>
          <th>Rule</th>
          <th className="fill">File</th>
          {showsHost && <th>Host</th>}
          {showsCorpus && <th>Corpus</th>}
          <th className="num">First matched</th>
        </tr>
      </thead>
      <tbody>
        {findings.map((finding) => (
          <tr key={finding.id}>
            <td>
              <Severity level={finding.severity_level} />
            </td>
            <th scope="row">
              <Link
                className="row-link truncate"
                to={inboxLink({ ...filter, finding: finding.id, closed: isOpen(finding) ? null : "true" })}
              >
                <RuleName finding={finding} />
              </Link>
            </th>
            <td className="fill">
              <div className="row">
                <FilePath finding={finding} host={finding.host} />
                <Presence finding={finding} />
              </div>
            </td>
            {showsHost && (
              <td>
                <HostLink host={finding.host} />
              </td>
            )}
            {showsCorpus && (
              <td className="muted">
                <CorpusLink name={finding.corpus} />
              </td>
            )}
            <td className="num muted">
              <Time value={finding.first_found} />
            </td>
          </tr>
        ))}
      </tbody>
    </Table>
  );
}

/** Returns whether the inbox shows a finding by default. */
function isOpen({ suppression, triage: { state } }: Finding): boolean {
  return !suppression && OPEN_STATES.includes(state);
}
