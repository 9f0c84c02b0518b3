// Reads the numbers of the inbox.

import { queryOptions } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";

const REFRESH_MS = 10_000;

/** Reloads sooner while the index has fewer than the `expected` findings that the hunts report. */
export function inboxSummaryQuery(tenant: string, expected: number) {
  return queryOptions({
    queryKey: [tenant, "findings", "summary"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/findings/summary", { params: { path: { tenant } } })),
    refetchInterval: ({ state }) => ((state.data?.coverage.indexed ?? 0) < expected ? 2000 : REFRESH_MS),
  });
}
