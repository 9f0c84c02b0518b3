// Lists the tenant's queries.

import { useQuery } from "@tanstack/react-query";

import { VerdictBadge } from "../find/Verdict";
import { formatCount } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Badge, Card, ErrorNotice, Link, Table, Text, Time, type Tone } from "../ui";
import { queriesQuery, queryPage, type RuleQuery } from "./queries";

const STATES: Record<RuleQuery["state"], [string, Tone]> = {
  running: ["Running", "accent"],
  finished: ["Finished", "neutral"],
  cancelled: ["Cancelled", "warning"],
};

export function QueryStateBadge({ state }: { state: RuleQuery["state"] }) {
  const [label, tone] = STATES[state];
  return <Badge tone={tone}>{label}</Badge>;
}

export function Expiry({ query }: { query: RuleQuery }) {
  if (query.state === "running") return "7 days after it ends";
  return <Time value={new Date(query.expires_at_ms).toISOString()} />;
}

/** Renders nothing if there are no queries. */
export function QueryList() {
  const { data: queries, error } = useQuery(queriesQuery(useTenant().tenant));
  if (!queries?.length) return <ErrorNotice error={error} />;
  return (
    <Card title="Queries" flush>
      <Table aria-label="Queries">
        <thead>
          <tr>
            <th className="fill">Query</th>
            <th>State</th>
            <th className="num">Matching files</th>
            <th>Started by</th>
            <th>Started</th>
            <th>Expires</th>
          </tr>
        </thead>
        <tbody>
          {queries.map((query) => (
            <tr key={query.name}>
              <th scope="row" className="fill">
                <Link to={queryPage(query.name)}>{query.name}</Link>
              </th>
              <td>
                <QueryStateBadge state={query.state} />
              </td>
              <td className="num">
                {query.verdict === "seen" ? (
                  formatCount(query.counts.matched_files)
                ) : (
                  <VerdictBadge verdict={query.verdict} />
                )}
              </td>
              <td className="muted">
                <Text value={query.created_by} truncate />
              </td>
              <td className="muted">
                <Time value={new Date(query.created_at_ms).toISOString()} />
              </td>
              <td className="muted">
                <Expiry query={query} />
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
    </Card>
  );
}
