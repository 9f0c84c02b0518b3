// The state of the cluster that serves the tenant.

import { useQuery } from "@tanstack/react-query";

import { AttentionCard } from "../attention/AttentionCard";
import { RecentAudit } from "../audit/RecentAudit";
import { useTenant } from "../session/tenant";
import { Page, Query } from "../ui";
import { ClusterCards } from "./ClusterCards";
import { CLUSTER_PAGE, clusterQuery } from "./queries";

export function ClusterPage() {
  const { tenant, can } = useTenant();
  const query = useQuery(clusterQuery(tenant));
  const meta = query.data && <span className="muted">Release {query.data.version}</span>;
  return (
    <Page title="Cluster" meta={meta}>
      <Query query={query}>
        {(cluster) => (
          <>
            <AttentionCard filter={({ page }) => page === CLUSTER_PAGE} />
            <ClusterCards overview={cluster} />
            {can("Scan/ListAudit") && <RecentAudit />}
          </>
        )}
      </Query>
    </Page>
  );
}
