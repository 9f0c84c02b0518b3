// Reads the corpora, the numbers of the inbox and the state of the cluster.

import { queryOptions } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";

const REFRESH_MS = 5000;

export function corporaQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "corpora"],
    queryFn: async () => (await unwrap(api.GET("/tenants/{tenant}/corpora", { params: { path: { tenant } } }))).items,
    // A new corpus is usually listed within a second.
    refetchInterval: ({ state }) =>
      state.data?.some((corpus) => !corpus.last_listed_at && !corpus.listing_error) ? 1000 : REFRESH_MS,
  });
}

export function overviewQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "overview"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/overview", { params: { path: { tenant } } })),
    refetchInterval: REFRESH_MS,
  });
}

export function attentionQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "attention"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/attention", { params: { path: { tenant } } })),
    refetchInterval: REFRESH_MS,
  });
}

/** Reloads sooner while the index has fewer than the `expected` findings that the hunts report. */
export function inboxSummaryQuery(tenant: string, expected: number) {
  return queryOptions({
    queryKey: [tenant, "findings", "summary"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/findings/summary", { params: { path: { tenant } } })),
    refetchInterval: ({ state }) => ((state.data?.coverage.indexed ?? 0) < expected ? 2000 : 2 * REFRESH_MS),
  });
}
