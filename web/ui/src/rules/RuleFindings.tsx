// Lists a rule's newest findings, including the closed and suppressed ones.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { FilePath } from "../findings/FilePath";
import { Presence } from "../findings/Presence";
import { TriageState } from "../findings/TriageState";
import { HostLink } from "../hosts/HostLink";
import { useTenant } from "../session/tenant";
import { Badge, Card, Link, LinkButton, Loading, Query, Severity, Time } from "../ui";
import { findingsLink } from "./links";

const LIMIT = 10;
const REFRESH_MS = 10_000;
const INDEXING_REFRESH_MS = 2000;

export function RuleFindings({ ruleset, rule }: { ruleset: string; rule: string }) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { ruleset: [ruleset], rule: [rule], inbox: true, limit: LIMIT } };
  const query = useQuery({
    queryKey: [tenant, "findings", "rule", ruleset, rule],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings", { params, signal })),
    refetchInterval: ({ state }) => (state.data?.coverage.pending ? INDEXING_REFRESH_MS : REFRESH_MS),
  });
  const all = (
    <LinkButton size="small" to={findingsLink(ruleset, rule)}>
      Show all findings
    </LinkButton>
  );
  return (
    <Card title="Newest findings" actions={all} flush>
      <Query query={query}>
        {({ items, coverage }) => {
          if (items.length > 0) return <FindingTable findings={items} />;
          if (coverage.pending > 0) return <Loading />;
          return <p className="card-body muted">There are no current findings to show.</p>;
        }}
      </Query>
    </Card>
  );
}

function FindingTable({ findings }: { findings: Schemas["FindingSummary"][] }) {
  const showsHost = findings.some(({ host }) => host);
  return (
    <table className="table table-links" aria-label="Newest findings">
      <thead>
        <tr>
          <th className="fill">File</th>
          {showsHost && <th>Host</th>}
          <th>Corpus</th>
          <th>Severity</th>
          <th>State</th>
          <th className="num">First matched</th>
        </tr>
      </thead>
      <tbody>
        {findings.map((finding) => (
          <tr key={finding.id}>
            <th scope="row" className="fill">
              <Link className="row-link" to={findingsLink(finding.ruleset, finding.rule, { finding: finding.id })}>
                <FilePath finding={finding} />
              </Link>
            </th>
            {showsHost && (
              <td>
                <HostLink host={finding.host} />
              </td>
            )}
            <td className="muted">{finding.corpus}</td>
            <td>
              <Severity level={finding.severity_level} />
            </td>
            <td>
              <div className="row">
                <TriageState state={finding.triage.state} />
                {finding.suppression && <Badge>Suppressed</Badge>}
                <Presence finding={finding} />
              </div>
            </td>
            <td className="num muted">
              <Time value={finding.first_found} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
