// The typed client of the HTTP API, and the cache of its responses.

import { QueryClient } from "@tanstack/react-query";
import createClient from "openapi-fetch";

import { joinUrl, type ParamChanges, withParams } from "../lib/url";
import { ApiError } from "./error";
import type { components, paths } from "./schema";

export { ApiError };
export type Schemas = components["schemas"];

export const API_ROOT = "/api/v1";
export const SESSION_KEY = ["/session"];

/** Enough retries to outlast a leader election. */
const MAX_RETRIES = 4;

// The server rejects changes that lack this header, which other sites cannot make a browser send.
export const api = createClient<paths>({ baseUrl: API_ROOT, headers: { "X-Requested-With": "dragnet" } });

/** How far this browser's clock was ahead of the server's at the last response. */
let clockLeadMs = 0;

api.use({
  onResponse({ response }) {
    const serverTime = Date.parse(response.headers.get("Date") ?? "");
    if (!Number.isNaN(serverTime)) clockLeadMs = Math.max(0, Date.now() - serverTime);
  },
});

/** Returns the earlier of the browser's and the server's time, so that one fast clock cannot hide recent findings. */
export function earliestNow(): number {
  return Date.now() - clockLeadMs;
}

export const queryClient = new QueryClient({
  defaultOptions: {
    // The server may be on this machine, so requests are sent even if the browser is offline.
    mutations: { networkMode: "always" },
    queries: {
      networkMode: "always",
      retry: (failures, error) =>
        failures < MAX_RETRIES && error instanceof ApiError && [0, 429, 502, 503, 504].includes(error.status),
      retryDelay: (failures) => 400 * 2 ** failures,
    },
  },
});

/** Returns the body of a successful response, or throws an `ApiError`. */
export async function unwrap<T>(request: Promise<{ data?: T; error?: unknown; response: Response }>): Promise<T> {
  const { data, error, response } = await request.catch((cause: unknown) => {
    if (!(cause instanceof TypeError)) throw cause;
    throw new ApiError(0, "unreachable", "The server cannot be reached. Check your connection.");
  });
  if (response.ok) return data as T;
  if (response.status === 401 && response.url.includes("/tenants/")) {
    void queryClient.invalidateQueries({ queryKey: SESSION_KEY }, { cancelRefetch: false });
  }
  // A proxy in front of the server may answer in another format.
  const body = (error as { error?: { code?: string; message?: string } } | undefined)?.error;
  const message = body?.message ?? `The server answered with status ${response.status}.`;
  throw new ApiError(response.status, body?.code ?? "unknown", message);
}

/** Returns the URL of an endpoint of a tenant, for downloads and event streams. */
export function tenantUrl(tenant: string, path: string, params: ParamChanges = {}): string {
  return joinUrl(`${API_ROOT}/tenants/${encodeURIComponent(tenant)}${path}`, withParams("", params));
}
