// Retires a ruleset, and describes the findings that this closes, leaves open or reopens.

import { queryOptions, useMutation } from "@tanstack/react-query";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { restore } from "../findings/restore";
import { formatCount, plural } from "../lib/format";
import { recordChange } from "../lib/undo";
import { useTenant } from "../session/tenant";
import { toast } from "../ui";

export type OpenFindings = Schemas["OpenFindings"];

const STARTED = "in progress, assigned or with a note";

export function openFindingsQuery(tenant: string, name: string) {
  const params = { path: { tenant, name } };
  return queryOptions({
    queryKey: [tenant, "findings", "open", name],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/open-findings", { params, signal })),
    // The server reads the ruleset's findings for each request.
    refetchOnWindowFocus: false,
  });
}

/** Reloads the views that a ruleset's state affects. */
export async function reloadState(tenant: string) {
  for (const kind of ["findings", "warnings"]) void queryClient.invalidateQueries({ queryKey: [tenant, kind] });
  await queryClient.invalidateQueries({ queryKey: [tenant, "rulesets"] });
}

/** Returns a mutation that pauses or resumes a ruleset, and reports the result in a notice. */
export function useSetState(name: string) {
  const { tenant } = useTenant();
  const params = { path: { tenant, name } };
  return useMutation({
    mutationFn: (state: "active" | "paused") =>
      unwrap(api.PATCH("/tenants/{tenant}/rulesets/{name}", { params, body: { state } })),
    onSuccess: async ({ state, reopened }) => {
      await reloadState(tenant);
      const done = `${state === "active" ? "Resumed" : "Paused"} ${name}`;
      toast(reopened > 0 ? `${done}. ${describeReopened(reopened)}` : done);
    },
    onError: (error) => toast(error.message),
  });
}

/** Returns a mutation that retires a ruleset. Its argument is whether to close the untouched findings. */
export function useRetire(name: string) {
  const { tenant, user } = useTenant();
  const params = { path: { tenant, name } };
  return useMutation({
    mutationFn: (close_findings: boolean) => {
      const body = { state: "retired", close_findings, undoable: true } as const;
      return unwrap(api.PATCH("/tenants/{tenant}/rulesets/{name}", { params, body }));
    },
    onSuccess: ({ closed, open, undo }) => {
      const reverse = () => restore(tenant, undo ?? []).finally(() => reloadState(tenant));
      const action = undo && recordChange({ tenant, user, reverse });
      const done = closed > 0 ? `Retired ${name}, and closed ${plural(closed, "finding")}` : `Retired ${name}`;
      toast(open ? `${done}. ${describeOpen(open)}` : done, { action, isLong: true });
    },
    // A request that fails to close the findings has still retired the ruleset.
    onSettled: () => reloadState(tenant),
  });
}

/** Returns the sentences that say which findings stay open, and why there may be more. */
export function describeOpen({ untouched, started, warnings }: OpenFindings): string {
  const total = untouched + started;
  const reasons = warnings.join("; ");
  if (total === 0) return reasons ? `Some findings may stay open: ${reasons}.` : "No findings stay open.";
  let text = plural(total, "finding stays open", "findings stay open");
  if (started > 0 && untouched > 0) {
    text += `: ${formatCount(untouched)} untouched, and ${formatCount(started)} ${STARTED}`;
  } else if (started > 0) {
    text += `: ${STARTED}`;
  }
  return reasons ? `${text}. There may be more: ${reasons}.` : `${text}.`;
}

export function describeReopened(reopened: number): string {
  return `Reopened ${plural(reopened, "finding")} closed when the ruleset was retired.`;
}
