// Lists the tenant's feeds, and offers public ones.

import { useQuery } from "@tanstack/react-query";
import { GitBranch, Plus } from "lucide-react";
import { useState } from "react";

import { useTenant } from "../session/tenant";
import { Badge, Button, Card, EmptyState, Link, Page, Query, Text, Time } from "../ui";
import { FeedDialog } from "./FeedDialog";
import { PublicFeeds } from "./PublicFeeds";
import { type Feed, feedsQuery } from "./queries";
import { shortRevision } from "./revisions";
import { FeedBadge } from "./Status";

export function FeedsPage() {
  const { tenant, can } = useTenant();
  const query = useQuery(feedsQuery(tenant));
  const [adding, setAdding] = useState(false);
  const actions = can("Feeds/PutFeed") && (
    <Button variant="primary" icon={Plus} onClick={() => setAdding(true)}>
      New feed
    </Button>
  );
  return (
    <Page title="Feeds" actions={actions}>
      <Card title="Your feeds" flush>
        <Query query={query}>
          {(feeds) =>
            feeds.length > 0 ? (
              <FeedTable feeds={feeds} />
            ) : (
              <EmptyState icon={GitBranch} title="No feeds yet">
                A feed keeps a ruleset up to date with a git repository or a URL. Each change becomes a version.
              </EmptyState>
            )
          }
        </Query>
      </Card>
      <Card title="Public feeds">
        <p className="muted">
          Rules from well-known collections. Nothing is fetched until a feed is added and approved.
        </p>
        <PublicFeeds />
      </Card>
      {adding && <FeedDialog onClose={() => setAdding(false)} />}
    </Page>
  );
}

function FeedTable({ feeds }: { feeds: Feed[] }) {
  return (
    <table className="table table-links table-roomy" aria-label="Feeds">
      <thead>
        <tr>
          <th>Ruleset</th>
          <th>State</th>
          <th className="fill">Source</th>
          <th>Revision</th>
          <th className="num">Updated</th>
          <th className="num">Polled</th>
        </tr>
      </thead>
      <tbody>
        {feeds.map(({ ruleset, status, source, applied }) => (
          <tr key={ruleset}>
            <th scope="row">
              <Link className="row-link" to={`/feeds/${ruleset}`}>
                {ruleset}
              </Link>
            </th>
            <td>
              <FeedBadge state={status.state} />{" "}
              {Boolean(applied?.report?.skipped.length) && <Badge tone="warning">Parts skipped</Badge>}
            </td>
            <td className="fill muted">
              <Text value={source} truncate />
            </td>
            <td className="muted">{applied ? <Text value={shortRevision(applied.revision)} mono /> : "–"}</td>
            <td className="num muted">
              <Time value={applied?.at} />
            </td>
            <td className="num muted">
              <Time value={status.last_polled_at} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
