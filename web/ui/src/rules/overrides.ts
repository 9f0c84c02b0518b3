// Reads and changes rule overrides through the API.

import { queryOptions, useMutation } from "@tanstack/react-query";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";

export type Override = Schemas["RuleOverride"];

export const MAX_REASON_CHARS = 500;
export const DISABLED_HINT =
  "A disabled rule runs only if another rule needs it, and its findings are suppressed. Enabling it rescans all files.";

const REFRESH_MS = 10_000;
/** The queries whose results depend on overrides. */
const AFFECTED_QUERIES = ["overrides", "rules", "findings"];

export function overridesQuery(tenant: string, name: string) {
  const params = { path: { tenant, name } };
  return queryOptions({
    queryKey: [tenant, "overrides", name],
    queryFn: async () => (await unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/overrides", { params }))).items,
    refetchInterval: REFRESH_MS,
  });
}

/** Reloads the views that a changed override affects. */
export function reloadOverridden(tenant: string) {
  for (const kind of AFFECTED_QUERIES) void queryClient.invalidateQueries({ queryKey: [tenant, kind] });
}

/** Returns a mutation that replaces a rule's override, or removes it if the argument is null. */
export function useSetOverride(name: string, rule: string, namespace: string | undefined) {
  const { tenant } = useTenant();
  const params = { path: { tenant, name, rule }, query: { namespace } };
  return useMutation({
    mutationFn: async (body: Schemas["PutRuleOverride"] | null) => {
      if (body) await unwrap(api.PUT("/tenants/{tenant}/rulesets/{name}/overrides/{rule}", { params, body }));
      else await unwrap(api.DELETE("/tenants/{tenant}/rulesets/{name}/overrides/{rule}", { params }));
    },
    onSettled: () => reloadOverridden(tenant),
  });
}

/** Returns the override of the rule in one file: its own, or else the one for all files. */
export function overrideFor(overrides: Override[], namespace: string | undefined): Override | undefined {
  return overrides.find((other) => other.namespace === namespace) ?? overrides.find((other) => !other.namespace);
}
