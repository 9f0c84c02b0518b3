// Searches the tenant's audit log.

import { keepPreviousData, useInfiniteQuery } from "@tanstack/react-query";
import { RotateCw, ScrollText, SearchX } from "lucide-react";

import { api, unwrap } from "../api/client";
import { visible } from "../lib/text";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, EmptyState, Page, Query, SearchInput, Segmented } from "../ui";
import { AuditTable } from "./AuditTable";
import { CALLS } from "./calls";

const RESULTS = [
  { value: "", label: "All" },
  { value: "true", label: "Refused" },
];

export function AuditPage() {
  const { tenant } = useTenant();
  const [params, update] = useUrlParams();
  const filter = {
    q: params.get("q") || undefined,
    call: params.get("call") || undefined,
    refused: params.get("refused") === "true" || undefined,
  };
  const log = useInfiniteQuery({
    queryKey: [tenant, "audit", "list", filter],
    queryFn: ({ pageParam: cursor, signal }) =>
      unwrap(
        api.GET("/tenants/{tenant}/audit", { params: { path: { tenant }, query: { ...filter, cursor } }, signal }),
      ),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (page) => page.next_cursor,
    placeholderData: keepPreviousData,
  });
  const records = log.data?.pages.flatMap((page) => page.items) ?? [];
  const calls = new Set([...CALLS.keys(), ...(filter.call ? [filter.call] : [])]);

  const empty = Object.values(filter).some(Boolean) ? (
    <EmptyState
      icon={SearchX}
      title="No record matches these filters"
      action={<Button onClick={() => update({ q: null, call: null, refused: null })}>Clear filters</Button>}
    />
  ) : (
    <EmptyState icon={ScrollText} title="Nothing has been recorded yet">
      The log records changes, reads of findings and files, and refused requests.
    </EmptyState>
  );
  const refresh = (
    <Button icon={RotateCw} busy={log.isRefetching} onClick={() => log.refetch()}>
      Refresh
    </Button>
  );
  return (
    <Page title="Audit log" actions={refresh} flush>
      <div className="toolbar">
        <SearchInput
          label="Search by user, object or details"
          value={filter.q ?? ""}
          onChange={(q) => update({ q }, { replace: true })}
        />
        <select
          aria-label="Action"
          value={filter.call ?? ""}
          onChange={(event) => update({ call: event.target.value })}
        >
          <option value="">All actions</option>
          {[...calls].map((call) => (
            <option key={call} value={call}>
              {CALLS.get(call) ?? visible(call)}
            </option>
          ))}
        </select>
        <span className="spacer" />
        <Segmented
          label="Result"
          value={filter.refused ? "true" : ""}
          options={RESULTS}
          onChange={(refused) => update({ refused })}
        />
      </div>
      <div className="table-scroll" tabIndex={0}>
        <Query query={log}>
          {() => (records.length > 0 ? <AuditTable records={records} /> : !log.hasNextPage && empty)}
        </Query>
        {log.hasNextPage && (
          <div className="table-more">
            <Button busy={log.isFetchingNextPage} onClick={() => log.fetchNextPage()}>
              Show older records
            </Button>
          </div>
        )}
      </div>
    </Page>
  );
}
