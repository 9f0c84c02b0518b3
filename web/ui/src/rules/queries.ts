// Reads rulesets and rules from the API.

import { queryOptions } from "@tanstack/react-query";

import { api, ApiError, type Schemas, unwrap } from "../api/client";
import { DEFAULT_CONVENTIONS } from "./conventions";
import { DEFAULT_ENGINE } from "./engine";

export type Ruleset = Schemas["Ruleset"];

const REFRESH_MS = 10_000;
/** The server reads the whole ruleset to describe one rule. */
const RULE_REFRESH_MS = 60_000;
const INDEXING_REFRESH_MS = 3000;

export function rulesetsQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "rulesets"],
    queryFn: async () => (await unwrap(api.GET("/tenants/{tenant}/rulesets", { params: { path: { tenant } } }))).items,
    refetchInterval: REFRESH_MS,
  });
}

/** Reads a ruleset. The result is null if it does not exist. */
export function rulesetQuery(tenant: string, name: string) {
  return queryOptions({
    queryKey: [tenant, "rulesets", name],
    queryFn: () =>
      unwrap(api.GET("/tenants/{tenant}/rulesets/{name}", { params: { path: { tenant, name } } })).catch((error) => {
        if (error instanceof ApiError && error.status === 404) return null;
        throw error;
      }),
    refetchInterval: REFRESH_MS,
  });
}

/** Reads the sources of a version. Version 0 precedes the first one and has no files. */
export function sourcesQuery(tenant: string, name: string, version: number) {
  return queryOptions({
    queryKey: [tenant, "ruleset-sources", name, version],
    queryFn: async (): Promise<Schemas["RulesetSources"]> =>
      version === 0
        ? {
            name,
            version,
            digest: "",
            engine: DEFAULT_ENGINE,
            conventions: DEFAULT_CONVENTIONS,
            sources: [],
            skipped: [],
          }
        : unwrap(
            api.GET("/tenants/{tenant}/rulesets/{name}/versions/{version}", {
              params: { path: { tenant, name, version } },
            }),
          ),
    staleTime: Infinity,
  });
}

export function ruleQuery(tenant: string, name: string, rule: string) {
  const params = { path: { tenant, name, rule } };
  return queryOptions({
    queryKey: [tenant, "rules", "details", name, rule],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/rules/{rule}", { params, signal })),
    refetchInterval: ({ state }) => (state.data?.coverage.pending ? INDEXING_REFRESH_MS : RULE_REFRESH_MS),
  });
}

/** Searches a ruleset's rules by name. Those with exactly the name `q` come first. */
export function ruleSearchQuery(tenant: string, query: { q: string; ruleset: string }) {
  const params = { path: { tenant }, query: { ...query, names_only: true } };
  return queryOptions({
    queryKey: [tenant, "rule-names", query],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rules", { params, signal })),
  });
}

export const examplesQuery = queryOptions({
  queryKey: ["rule-examples"],
  queryFn: async () => (await unwrap(api.GET("/rules/examples"))).items,
  staleTime: Infinity,
});
