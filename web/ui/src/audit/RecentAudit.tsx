// Shows the newest audit records on the cluster's page.

import { useQuery } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Card, LinkButton, Query } from "../ui";
import { AuditTable } from "./AuditTable";

export function RecentAudit() {
  const { tenant } = useTenant();
  const records = useQuery({
    queryKey: [tenant, "audit", "recent"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/audit", { params: { path: { tenant }, query: { limit: 5 } } })),
    refetchInterval: 15_000,
  });
  const all = (
    <LinkButton variant="ghost" size="small" to="/audit">
      Show all records
    </LinkButton>
  );
  return (
    <Card title="Recent activity" actions={all} flush>
      <Query query={records}>
        {({ items }) =>
          items.length > 0 ? (
            <AuditTable records={items} brief />
          ) : (
            <p className="card-body muted">Nothing has been recorded yet.</p>
          )
        }
      </Query>
    </Card>
  );
}
