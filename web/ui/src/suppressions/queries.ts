// Reads and changes suppressions through the API. Their counts depend on findings, so they share that query key.

import { keepPreviousData, skipToken, useMutation, useQuery } from "@tanstack/react-query";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { recordChange } from "../lib/undo";
import { useTenant } from "../session/tenant";
import type { Target } from "./target";

const INDEXING_POLL_MS = 1000;
/** Counting reads every finding, so the list is reloaded rarely. */
const LIST_POLL_MS = 60_000;

type Suppression = Schemas["Suppression"];

function list(tenant: string, signal?: AbortSignal) {
  return unwrap(api.GET("/tenants/{tenant}/suppressions", { params: { path: { tenant } }, signal }));
}

function put(tenant: string, body: Schemas["PutSuppression"]) {
  return unwrap(api.POST("/tenants/{tenant}/suppressions", { params: { path: { tenant } }, body }));
}

function remove(tenant: string, id: string) {
  return unwrap(api.DELETE("/tenants/{tenant}/suppressions/{id}", { params: { path: { tenant, id } } }));
}

export function useSuppressions() {
  const { tenant } = useTenant();
  return useQuery({
    queryKey: [tenant, "findings", "suppressions"],
    queryFn: ({ signal }) => list(tenant, signal),
    refetchInterval: ({ state }) => (state.data?.coverage.pending ? INDEXING_POLL_MS : LIST_POLL_MS),
  });
}

/** Returns the findings that a target matches. Requests nothing without a target. */
export function usePreview(body: Target | undefined) {
  const { tenant } = useTenant();
  const params = { path: { tenant } };
  return useQuery({
    queryKey: [tenant, "findings", "suppression-preview", body],
    queryFn: body
      ? ({ signal }) => unwrap(api.POST("/tenants/{tenant}/suppressions/preview", { params, body, signal }))
      : skipToken,
    placeholderData: keepPreviousData,
    refetchInterval: ({ state }) => (state.data?.coverage.pending ? INDEXING_POLL_MS : false),
  });
}

/** Reloads the views of findings, and the pages of rules, which count suppressed findings. */
function reloadFindings(tenant: string) {
  for (const key of ["findings", "rules"]) void queryClient.invalidateQueries({ queryKey: [tenant, key] });
}

/** Saves a suppression. The mutation returns the action that undoes this. */
export function usePutSuppression() {
  const { tenant, user } = useTenant();
  return useMutation({
    mutationFn: async (body: Schemas["PutSuppression"]) => {
      // A suppression replaces the one with the same target.
      const { items } = await list(tenant);
      const saved = await put(tenant, body);
      const replaced = items.find(({ id }) => id === saved.id);
      const reverse = () => undoPut(tenant, saved, replaced).finally(() => reloadFindings(tenant));
      return recordChange({ tenant, user, reverse });
    },
    onSettled: () => reloadFindings(tenant),
  });
}

async function undoPut(tenant: string, saved: Suppression, replaced: Suppression | undefined): Promise<string> {
  const current = (await list(tenant)).items.find(({ id }) => id === saved.id);
  if (!current) return "The suppression was already removed";
  if (current.user !== saved.user || current.reason !== saved.reason || current.expires_at !== saved.expires_at) {
    return `Not undone: ${current.user} changed the suppression after you`;
  }
  if (!replaced || replaced.expired) {
    await remove(tenant, saved.id);
    return "Removed the suppression";
  }
  const { sha256, ruleset, rule, path, reason, expires_at } = replaced;
  await put(tenant, { target: { sha256, ruleset, rule, path }, reason, expires_at });
  return "Restored the suppression's earlier reason and expiry";
}

export function useDeleteSuppression() {
  const { tenant } = useTenant();
  return useMutation({
    mutationFn: (id: string) => remove(tenant, id),
    onSettled: () => reloadFindings(tenant),
  });
}
