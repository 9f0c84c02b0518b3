// Reads the list of all rules, and keeps its filters and its order in the URL.

import { api, type Schemas, unwrap } from "../../api/client";
import { usePages } from "../../api/pages";
import type { operations } from "../../api/schema";
import { useTenant } from "../../session/tenant";

export type Rule = Schemas["ListedRule"];
export type RuleFilter = Omit<NonNullable<operations["find_rules"]["parameters"]["query"]>, "cursor" | "limit">;
export type Sort = NonNullable<RuleFilter["sort"]>;
export type RuleList = ReturnType<typeof useRules>;

export const LEVELS = ["critical", "high", "medium", "low", "informational"] as const;
/** The server's limit for one action, which is also a tenant's limit of overrides. */
export const MAX_SELECTED = 2000;

const SORTS: Sort[] = ["name", "severity", "findings", "false_positives", "cost", "changed"];
const PAGE_SIZE = 50;
const MAX_PAGE_SIZE = 1000;
const REFRESH_MS = 30_000;
const PENDING_REFRESH_MS = 2000;

/** Returns the filter in a URL. Values that are not valid are ignored. */
export function filterOf(params: URLSearchParams): RuleFilter {
  const oneOf = <T extends string>(name: string, values: readonly T[]) =>
    values.find((value) => value === params.get(name));
  const disabled = oneOf("disabled", ["true", "false"]);
  return {
    q: params.get("q")?.trim() || undefined,
    ruleset: params.get("ruleset") || undefined,
    severity: oneOf("severity", [...LEVELS, "none"]),
    disabled: disabled && disabled === "true",
    sort: oneOf("sort", SORTS),
    order: oneOf("order", ["asc", "desc"]),
  };
}

/** The request is never aborted, because the server would stop indexing a ruleset that the next search needs too. */
function fetchRules(tenant: string, filter: RuleFilter, limit: number, cursor: string | undefined) {
  const query = { ...filter, retired: false, limit, cursor };
  return unwrap(api.GET("/tenants/{tenant}/rules", { params: { path: { tenant }, query } }));
}

/** Lists the matching rules. A retired ruleset is searched only if the filter names it. */
export function useRules(filter: RuleFilter, enabled = true) {
  const { tenant } = useTenant();
  return usePages({
    queryKey: [tenant, "rules", "list", filter],
    fetchPage: (cursor) => fetchRules(tenant, filter, PAGE_SIZE, cursor),
    enabled,
    keepPrevious: true,
    refetchInterval: ([first]) => (first?.pending || first?.coverage?.pending ? PENDING_REFRESH_MS : REFRESH_MS),
  });
}

/** Returns the matching rules, up to the most that can be selected. */
export async function fetchSelectable(tenant: string, filter: RuleFilter): Promise<Rule[]> {
  const rules: Rule[] = [];
  let cursor: string | undefined;
  do {
    const page = await fetchRules(tenant, filter, MAX_PAGE_SIZE, cursor);
    rules.push(...page.items);
    cursor = page.next_cursor ?? undefined;
  } while (cursor && rules.length < MAX_SELECTED);
  return rules;
}

/** Identifies a rule in a request. */
export function selectorOf({ ruleset, namespace, name }: Rule): Schemas["SelectedRule"] {
  return { ruleset, namespace, name };
}

/** Identifies a rule among all rulesets. Only a namespace can contain a space. */
export function keyOf({ ruleset, namespace, name }: Rule): string {
  return `${ruleset} ${name} ${namespace}`;
}
