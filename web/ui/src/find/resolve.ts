// Asks the server what a value names, where its form does not tell.

import { api, ApiError, queryClient, type Schemas, unwrap } from "../api/client";
import type { Value } from "./value";

export type Finding = Schemas["FindingSummary"];

/** The filter of findings that a value stands for, and the finding that it names. */
export interface Target {
  param: "sha256" | "rule" | "host" | "text";
  value: string;
  finding?: string;
}

const ALL_FINDINGS = { gone: true, inbox: true };
/** Rarer rules are left to the server's hint, and rarer hosts are found in paths. */
const MAX_NAMES = 1000;
const NAMES_STALE_MS = 30_000;

/** Returns the filter for a value. A value that names nothing is searched for in paths and notes. */
export async function resolve(tenant: string, { kind, text }: Value): Promise<Target> {
  const asText: Target = { param: "text", value: text };
  const asHash: Target = { param: "sha256", value: text };
  switch (kind) {
    case "sha256":
    case "shortened":
      return asHash;
    case "digits":
      return (await findingsByHash(tenant, text)).total > 0 ? asHash : asText;
    case "sha1":
      return (await asFile(tenant, text)) ?? asText;
    case "md5_or_id":
      return (await firstFound([asFinding(tenant, text), asFile(tenant, text)])) ?? asText;
    case "text": {
      if (!text) return asText;
      const [rule, host] = await Promise.all([asName(tenant, "rule", text), asName(tenant, "host", text)]);
      return rule ?? host ?? asText;
    }
  }
}

/** Returns the first findings in the files whose SHA-256 starts with `digits`, including closed ones. */
export function findingsByHash(tenant: string, digits: string) {
  const params = { path: { tenant }, query: { ...ALL_FINDINGS, sha256: digits } };
  return unwrap(api.GET("/tenants/{tenant}/findings", { params }));
}

/** Returns the finding with an ID, or null if there is none. */
export async function findingById(tenant: string, id: string): Promise<Finding | null> {
  try {
    return await unwrap(api.GET("/tenants/{tenant}/findings/{id}", { params: { path: { tenant, id } } }));
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

async function asFinding(tenant: string, id: string): Promise<Target | undefined> {
  const finding = await findingById(tenant, id);
  return finding ? { param: "sha256", value: (finding.member ?? finding).sha256, finding: id } : undefined;
}

/** Findings record only a SHA-256, so another hash takes a look-up. */
async function asFile(tenant: string, hash: string): Promise<Target | undefined> {
  let cursor: string | null = null;
  do {
    const body: Schemas["LookUpHashes"] = { text: hash, max_places: 1, cursor };
    const page = await unwrap(api.POST("/tenants/{tenant}/lookup/hashes", { params: { path: { tenant } }, body }));
    const sha256 = page.results[0]?.places[0]?.sha256;
    if (sha256) return { param: "sha256", value: sha256 };
    cursor = page.next_cursor;
  } while (cursor);
  return undefined;
}

/** Compares a text with the whole names of the rules or hosts that have findings. Case matters only if several match. */
async function asName(tenant: string, facet: "rule" | "host", text: string): Promise<Target | undefined> {
  const params = { path: { tenant }, query: { ...ALL_FINDINGS, facet, limit: MAX_NAMES } };
  const { items } = await queryClient.fetchQuery({
    queryKey: [tenant, "finding-names", facet],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/findings/facet-values", { params })),
    staleTime: NAMES_STALE_MS,
  });
  const names = items.map(({ value }) => value).filter((name) => name.toLowerCase() === text.toLowerCase());
  const value = names.includes(text) ? text : names[0];
  return value ? { param: facet, value } : undefined;
}

/** Returns the first result that arrives. Fails only if there is none, and a search has failed. */
function firstFound(searches: Promise<Target | undefined>[]): Promise<Target | undefined> {
  return new Promise((found, failed) => {
    const watched = searches.map((search) => search.then((target) => target && found(target)));
    void Promise.allSettled(watched).then((outcomes) => {
      const failure = outcomes.find((outcome) => outcome.status === "rejected");
      if (failure) failed(failure.reason as Error);
      else found(undefined);
    });
  });
}
