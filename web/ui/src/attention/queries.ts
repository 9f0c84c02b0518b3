// Reads the problems that need attention.

import { queryOptions } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";

const REFRESH_MS = 5000;

export function attentionQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "attention"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/attention", { params: { path: { tenant } } })),
    refetchInterval: REFRESH_MS,
  });
}
