// Reads the tenant's corpora.

import { queryOptions } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";

export type Corpus = Schemas["Corpus"];

const REFRESH_MS = 5000;

export function corpusPage(name: string): string {
  return `/corpora/${encodeURIComponent(name)}`;
}

/** Returns a corpus's URL, or the path of its directory. */
export function corpusLocation({ url }: Corpus): string {
  return url.replace(/^file:\/\//, "");
}

export function corporaQuery(tenant: string) {
  return queryOptions({
    queryKey: [tenant, "corpora"],
    queryFn: async () => (await unwrap(api.GET("/tenants/{tenant}/corpora", { params: { path: { tenant } } }))).items,
    // A new corpus is usually listed within a second.
    refetchInterval: ({ state }) =>
      state.data?.some((corpus) => !corpus.last_listed_at && !corpus.listing_error) ? 1000 : REFRESH_MS,
  });
}
