// Reads the state of the cluster.

import { queryOptions } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";

const REFRESH_MS = 5000;

export function clusterQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "overview"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/overview", { params: { path: { tenant } } })),
    refetchInterval: REFRESH_MS,
  });
}
