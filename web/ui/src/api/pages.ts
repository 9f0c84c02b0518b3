// Reads a list of the API one page after another.

import { keepPreviousData, type QueryKey, useInfiniteQuery } from "@tanstack/react-query";
import { useMemo, useState } from "react";

import { ApiError } from "./error";

interface Page<Item> {
  items: Item[];
  next_cursor: string | null;
}

interface PagesOptions<P> {
  queryKey: QueryKey;
  fetchPage: (cursor: string | undefined, signal: AbortSignal) => Promise<P>;
  enabled?: boolean;
  /** Time between reloads of all pages. A function gets the pages so far. */
  refetchInterval?: number | false | ((pages: P[]) => number | false);
  /** Whether to show the previous key's pages until the first new one arrives. */
  keepPrevious?: boolean;
  /** Whether each request is audited or slow, so that a return to the window must not repeat it. */
  isCostly?: boolean;
}

/** The state that a button for the next page needs. */
export interface MorePages {
  hasMore: boolean;
  isLoadingMore: boolean;
  /** Loads the next page. Rejects with the error if that fails. */
  loadMore: () => Promise<void>;
}

export function usePages<P extends Page<unknown>>(options: PagesOptions<P>) {
  const { queryKey, fetchPage, enabled, refetchInterval, keepPrevious, isCostly } = options;
  const query = useInfiniteQuery({
    queryKey,
    queryFn: ({ pageParam, signal }) => fetchPage(pageParam, signal),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (page) => page.next_cursor,
    enabled,
    refetchInterval: ({ state }) =>
      typeof refetchInterval === "function" ? refetchInterval(state.data?.pages ?? []) : refetchInterval,
    placeholderData: keepPrevious ? keepPreviousData : undefined,
    ...(isCostly && { refetchOnWindowFocus: false, refetchOnReconnect: false }),
  });
  const pages = query.data?.pages;
  const items = useMemo((): P["items"] => pages?.flatMap((page) => page.items) ?? [], [pages]);
  return { items, first: pages?.[0], pages, query, ...morePages(query) };
}

interface InfiniteQuery {
  hasNextPage: boolean;
  isFetchingNextPage: boolean;
  fetchNextPage: () => Promise<{ error: Error | null }>;
  refetch: () => Promise<{ error: Error | null }>;
}

export function morePages(query: InfiniteQuery): MorePages {
  const loadMore = async () => {
    let { error } = await query.fetchNextPage();
    if (error instanceof ApiError && error.status === 409) {
      // The earlier pages have changed. Reloading them gets a new cursor.
      error = (await query.refetch()).error ?? (await query.fetchNextPage()).error;
    }
    if (error) throw error;
  };
  return { hasMore: query.hasNextPage, isLoadingMore: query.isFetchingNextPage, loadMore };
}

/**
 * Continues a list whose first items came with another response. Its own pages start at the first item too, so they
 * replace `preview`. None is requested before `loadMore`.
 */
export function useRest<P extends Page<unknown>>(
  preview: P["items"],
  total: number,
  options: Pick<PagesOptions<P>, "queryKey" | "fetchPage" | "isCostly">,
) {
  const [isWanted, setWanted] = useState(false);
  const list = usePages({ ...options, enabled: isWanted });
  if (isWanted && list.pages) return list;
  const loadMore = async () => {
    setWanted(true);
    const { data, error } = await list.query.refetch({ cancelRefetch: false });
    if (error) throw error;
    const loaded = data?.pages.reduce((sum, page) => sum + page.items.length, 0) ?? 0;
    if (loaded <= preview.length) await list.loadMore();
  };
  const isLoadingMore = list.query.isFetching;
  return { ...list, pages: undefined, items: preview, hasMore: total > preview.length, isLoadingMore, loadMore };
}
