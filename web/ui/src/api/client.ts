// The typed client of the HTTP API, and the cache of its responses.

import { QueryClient } from "@tanstack/react-query";
import createClient from "openapi-fetch";

import { joinUrl, type ParamChanges, withParams } from "../lib/url";
import { ApiError } from "./error";
import type { components, paths } from "./schema";
import { watchDuration } from "./slow";

export { ApiError };
export type Schemas = components["schemas"];

export const API_ROOT = "/api/v1";
export const SESSION_KEY = ["/session"];

/** Enough retries to outlast a leader election. */
const MAX_RETRIES = 4;

export const POOL_POLL_MS = 2000;

/** Number of times that a request is sent again while the server has no memory for it. */
const MAX_BUSY_RETRIES = 3;

/** A request that can be sent again. Unlike `clone`, `repeat` costs nothing unless it is needed. */
class RepeatableRequest extends Request {
  readonly repeat: () => Request;

  constructor(url: RequestInfo | URL, init?: RequestInit) {
    super(url, init);
    this.repeat = () => new Request(url, init);
  }
}

export const api = createClient<paths>({
  baseUrl: API_ROOT,
  // The server rejects changes that lack this header, which other sites cannot make a browser send.
  headers: { "X-Requested-With": "dragnet" },
  Request: RepeatableRequest,
  fetch: (request) => watchDuration(send(request as RepeatableRequest)),
});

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
        failures < MAX_RETRIES &&
        error instanceof ApiError &&
        [0, 429, 502, 503, 504].includes(error.status) &&
        error.code !== "busy", // `send` has retried it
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

/** Sends a request. Sends it again if the server is busy, or once the scan worker that it needs has started. */
async function send(request: RepeatableRequest): Promise<Response> {
  const tenant = /\/tenants\/([^/]+)/.exec(new URL(request.url).pathname)?.[1];
  let response = await fetch(request);
  // The request has not been carried out, so it is safe to repeat.
  for (let busyRetries = 0; tenant; response = await fetch(request.repeat())) {
    const code = await unavailableCode(response);
    if (code === "worker_starting") {
      await pause(request.signal);
      await waitForWorker(decodeURIComponent(tenant), request.signal);
    } else if (code === "busy" && busyRetries++ < MAX_BUSY_RETRIES) {
      await pause(request.signal, 1000 * Number(response.headers.get("Retry-After")) || POOL_POLL_MS);
    } else {
      break;
    }
  }
  return response;
}

/** Returns the error code of a response with status 503. */
async function unavailableCode(response: Response): Promise<unknown> {
  if (response.status !== 503) return undefined;
  const body = await response
    .clone()
    .json()
    .catch(() => undefined);
  return body?.error?.code;
}

/** Wakes a worker pool that is scaled to zero, and waits for a worker. Throws if none is expected. */
export async function waitForWorker(tenant: string, signal?: AbortSignal): Promise<void> {
  for (;;) {
    // A query is retried during a leader election, and shared by all requests that wait.
    const { state, message } = await queryClient.fetchQuery({
      queryKey: [tenant, "pool", "wake"],
      queryFn: () => unwrap(api.POST("/tenants/{tenant}/pool/wake", { params: { path: { tenant } } })),
    });
    if (state === "unavailable") throw new ApiError(409, "conflict", message);
    if (state !== "starting") return;
    await pause(signal);
  }
}

async function pause(signal: AbortSignal | undefined, ms = POOL_POLL_MS) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  signal?.throwIfAborted();
}

/** Returns the URL of an endpoint of a tenant, for downloads and event streams. */
export function tenantUrl(tenant: string, path: string, params: ParamChanges = {}): string {
  return joinUrl(`${API_ROOT}/tenants/${encodeURIComponent(tenant)}${path}`, withParams("", params));
}
