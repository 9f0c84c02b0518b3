// Reads and changes queries through the API.

import { queryOptions, useMutation } from "@tanstack/react-query";

import { api, ApiError, queryClient, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";

export type RuleQuery = Schemas["RuleQuery"];

const IDLE_REFRESH_MS = 10_000;
const MIN_RUNNING_REFRESH_MS = 150;
const MAX_RUNNING_REFRESH_MS = 2000;

export function queryPage(name: string): string {
  return `/queries/${encodeURIComponent(name)}`;
}

export function queriesQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "queries"],
    queryFn: async () => (await unwrap(api.GET("/tenants/{tenant}/queries", { params: { path: { tenant } } }))).items,
    refetchInterval: ({ state }) =>
      state.data?.some((query) => query.state === "running") ? MAX_RUNNING_REFRESH_MS : IDLE_REFRESH_MS,
  });
}

/** Reads a query, often at first so that the first matches appear at once. The result is null if it does not exist. */
export function ruleQueryQuery(tenant: string, query: string) {
  return queryOptions({
    queryKey: [tenant, "queries", query],
    queryFn: () =>
      unwrap(api.GET("/tenants/{tenant}/queries/{query}", { params: { path: { tenant, query } } })).catch((error) => {
        if (error instanceof ApiError && error.status === 404) return null;
        throw error;
      }),
    refetchInterval: ({ state }) =>
      state.data?.state === "running"
        ? Math.min(MIN_RUNNING_REFRESH_MS * 1.1 ** state.dataUpdateCount, MAX_RUNNING_REFRESH_MS)
        : IDLE_REFRESH_MS,
  });
}

/** Reads the rules of a query. A replacement has the same name and version, so the key has the digest. */
export function querySourcesQuery(tenant: string, { name, version, digest }: RuleQuery) {
  const params = { path: { tenant, name, version } };
  return queryOptions({
    queryKey: [tenant, "query-sources", digest],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/versions/{version}", { params })),
    staleTime: Infinity,
  });
}

/** Shows the state of a query that was just started or changed. */
export function showQuery(tenant: string, query: RuleQuery) {
  queryClient.setQueryData(ruleQueryQuery(tenant, query.name).queryKey, query);
  void queryClient.invalidateQueries({ queryKey: [tenant, "queries"], exact: true });
}

export function useQueryAction(query: string, action: "cancel" | "refresh") {
  const { tenant } = useTenant();
  return useMutation({
    mutationFn: () =>
      unwrap(api.POST(`/tenants/{tenant}/queries/{query}/${action}`, { params: { path: { tenant, query } } })),
    onSuccess: (changed) => showQuery(tenant, changed),
  });
}
