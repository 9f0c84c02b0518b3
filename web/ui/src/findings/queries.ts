// Requests to the findings API.

import { keepPreviousData, useMutation, useQuery } from "@tanstack/react-query";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { toast } from "../ui";
import type { Filter, GroupBy } from "./filter";
import { STATES } from "./TriageState";

export const PAGE_SIZE = 50;

/** Polls quickly while a response is empty or incomplete, and slowly otherwise. */
function pollInterval({ state: { data } }: { state: { data?: Pick<Schemas["FindingPage"], "total" | "coverage"> } }) {
  if (data?.coverage.pending) return 1000;
  return data?.total === 0 || data?.coverage.warnings.length ? 2000 : 10_000;
}

/** Returns one page of findings. It changes by itself only if `live` is set. */
export function useFindings(filter: Filter, cursor: string | undefined, live: boolean) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { ...filter, cursor, limit: PAGE_SIZE } };
  return useQuery({
    queryKey: [tenant, "findings", "list", params.query],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings", { params, signal })),
    placeholderData: keepPreviousData,
    refetchInterval: live && pollInterval,
    refetchOnWindowFocus: live,
  });
}

export function useGroups(filter: Filter, by: GroupBy, cursor: string | undefined) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { ...filter, by, cursor, limit: PAGE_SIZE } };
  return useQuery({
    queryKey: [tenant, "findings", "groups", params.query],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings/groups", { params, signal })),
    placeholderData: keepPreviousData,
    refetchInterval: pollInterval,
  });
}

export function useFacets(filter: Filter) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: filter };
  return useQuery({
    queryKey: [tenant, "findings", "facets", filter],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings/facets", { params, signal })),
    placeholderData: keepPreviousData,
    refetchInterval: pollInterval,
  });
}

export function useFinding(id: string) {
  const { tenant } = useTenant();
  const params = { path: { tenant, id } };
  return useQuery({
    queryKey: [tenant, "findings", "detail", id],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/findings/{id}", { params, signal })),
  });
}

/** Changes the triage of findings, and reloads every view of them. Changes are sent in order. */
export function useTriage() {
  const { tenant } = useTenant();
  return useMutation({
    scope: { id: "triage" },
    mutationFn: (body: Schemas["TriageRequest"]) =>
      unwrap(api.POST("/tenants/{tenant}/findings/triage", { params: { path: { tenant } }, body })),
    onSuccess: ({ updated }, { state }) =>
      toast(`Marked ${plural(updated, "finding")} as ${STATES[state].label.toLowerCase()}`),
    onSettled: () => queryClient.invalidateQueries({ queryKey: [tenant, "findings"] }),
  });
}
