// Reads the hosts. The cluster audits each read, so they are polled only while a scan is under way.

import { keepPreviousData, useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";

export type Host = Schemas["Host"];

const REFRESH_MS = 10_000;

const isScanning = ({ files }: Host) => files.pending > 0;

export function useHosts(contains: string) {
  const { tenant } = useTenant();
  const params = { path: { tenant }, query: { contains: contains || undefined } };
  return useQuery({
    queryKey: [tenant, "findings", "hosts", contains],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/hosts", { params, signal })),
    placeholderData: keepPreviousData,
    refetchInterval: ({ state }) => (state.data?.items.some(isScanning) ? REFRESH_MS : false),
  });
}

export function useHost(host: string) {
  const { tenant } = useTenant();
  const params = { path: { tenant, host } };
  return useQuery({
    queryKey: [tenant, "findings", "host", host],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/hosts/{host}", { params, signal })),
    refetchInterval: ({ state }) => (state.data && isScanning(state.data) ? REFRESH_MS : false),
  });
}
