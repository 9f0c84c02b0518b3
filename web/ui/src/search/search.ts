// Runs a search page by page, and combines the pages.

import { useInfiniteQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";

import { api, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";

export type SearchRequest = Omit<Schemas["SearchFiles"], "cursor">;
export type SearchTotals = ReturnType<typeof combine>;
export type Search = ReturnType<typeof useSearch>;

/** The number of further matches after which a search pauses. */
const MATCHES_PER_STEP = 500;

export function useSearch(request: SearchRequest, run: number) {
  const { tenant } = useTenant();
  return useSearchPages([request, run], (cursor, signal) =>
    unwrap(
      api.POST("/tenants/{tenant}/search", { params: { path: { tenant } }, body: { ...request, cursor }, signal }),
    ),
  );
}

/** Runs the search that `key` identifies, and requests its pages with `fetchPage`. */
export function useSearchPages<Page extends Schemas["SearchPage"]>(
  key: unknown[],
  fetchPage: (cursor: string | null, signal: AbortSignal) => Promise<Page>,
) {
  const { tenant } = useTenant();
  const [limit, setLimit] = useState(MATCHES_PER_STEP);
  const query = useInfiniteQuery({
    queryKey: [tenant, "search", ...key],
    queryFn: ({ pageParam: cursor, signal }) => fetchPage(cursor, signal),
    initialPageParam: null as string | null,
    getNextPageParam: (page) => page.next_cursor,
    // A search reads files, so it is never repeated in the background.
    staleTime: "static",
    gcTime: 0,
  });
  const { data, error, hasNextPage, isFetching, fetchNextPage } = query;
  const totals = data && combine(data.pages);
  const found = totals?.matches.length ?? 0;
  const running = hasNextPage && !error && found < limit;
  const pages = data?.pages.length;
  useEffect(() => {
    if (running && !isFetching) void fetchNextPage({ cancelRefetch: false });
  }, [running, isFetching, fetchNextPage, pages]);

  function resume() {
    setLimit(found + MATCHES_PER_STEP);
    if (error) void (data ? fetchNextPage() : query.refetch());
  }
  return { pages: data?.pages, totals, error, running, complete: !hasNextPage, pause: () => setLimit(0), resume };
}

function combine(pages: Schemas["SearchPage"][]) {
  const sum = (field: keyof Schemas["SearchCounts"]) => pages.reduce((total, page) => total + page.counts[field], 0);
  // Compaction can make a later page repeat a match.
  const items = pages.flatMap((page) => page.items);
  const matches = new Map(
    items.map((item) => [JSON.stringify([item.corpus, item.path, item.member, item.sha256, item.member_sha256]), item]),
  );
  return {
    matches: [...matches.values()],
    unreadable: pages.flatMap((page) => page.unreadable),
    verdict: pages.at(-1)?.verdict ?? "unknown",
    gaps: pages.at(-1)?.gaps ?? [],
    hints: pages.at(-1)?.hints,
    refanged: pages.at(-1)?.refanged,
    unindexed: [...new Set(pages.flatMap((page) => page.unindexed_corpus ?? []))],
    searched: sum("excluded_files") + sum("read_files") + sum("unreadable_files"),
    remaining: pages.at(-1)?.remaining_files ?? 0,
    sum,
  };
}
