// Reads the state of the cluster.

import { queryOptions } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";

export const CLUSTER_PAGE = "/cluster";
export const CLUSTER_PERMISSION = "Cluster/Status";

const REFRESH_MS = 5000;

export function clusterQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "overview"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/overview", { params: { path: { tenant } } })),
    refetchInterval: REFRESH_MS,
  });
}
