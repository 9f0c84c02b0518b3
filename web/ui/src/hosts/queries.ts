// Reads the hosts. The cluster audits each read, so they are polled only while a scan is under way.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { usePages, useRest } from "../api/pages";
import { useTenant } from "../session/tenant";

export type Host = Schemas["Host"];

const REFRESH_MS = 10_000;

const isScanning = ({ files }: Host) => files.pending > 0;

export function useHosts(contains: string) {
  const { tenant } = useTenant();
  return usePages({
    queryKey: [tenant, "findings", "hosts", contains],
    fetchPage: (cursor, signal) => {
      const params = { path: { tenant }, query: { contains: contains || undefined, cursor } };
      return unwrap(api.GET("/tenants/{tenant}/hosts", { params, signal }));
    },
    keepPrevious: true,
    refetchInterval: (pages) => (pages.some((page) => page.items.some(isScanning)) ? REFRESH_MS : false),
  });
}

export function useUnscannedFiles({ name: host, files, unscanned_files }: Schemas["HostDetail"]) {
  const { tenant } = useTenant();
  return useRest(unscanned_files, files.unscanned, {
    queryKey: [tenant, "findings", "host", host, "unscanned"],
    fetchPage: (cursor, signal) => {
      const params = { path: { tenant, host }, query: { cursor, limit: 500 } };
      return unwrap(api.GET("/tenants/{tenant}/hosts/{host}/unscanned", { params, signal }));
    },
    isCostly: true,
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
