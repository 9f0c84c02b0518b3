// The button below a list that loads its next page.

import type { MorePages } from "../api/pages";
import { Button } from "./Button";
import { describe } from "./States";
import { toast } from "./Toasts";

/** Renders nothing after the last page. `noun` names the items, in the plural. */
export function ShowMore({ list, noun }: { list: MorePages; noun: string }) {
  if (!list.hasMore) return null;
  const load = () => list.loadMore().catch((error: unknown) => toast(describe(error)));
  return (
    <div className="table-more">
      <Button size="small" busy={list.isLoadingMore} onClick={load}>
        Show more {noun}
      </Button>
    </div>
  );
}
