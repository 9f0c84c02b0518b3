// Warns about a feed's rules that reach no destination, or that need other conventions.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { api, unwrap } from "../api/client";
import { UnroutedNotice } from "../rules/UnroutedNotice";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Notice } from "../ui";
import { FeedDialog } from "./FeedDialog";
import type { Feed } from "./queries";

export function FeedWarnings({ feed }: { feed: Feed }) {
  const { tenant, can } = useTenant();
  const [editing, setEditing] = useState(false);
  const { ruleset, applied, corpora, default_severity } = feed;
  const params = { path: { tenant, name: ruleset } };
  const { data, error } = useQuery({
    queryKey: [tenant, "warnings", "ruleset", ruleset, applied?.version, corpora, default_severity],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/warnings", { params, signal })),
    enabled: applied !== null && can("Scan/ReadRuleset"),
    // The server reads the rules for each request.
    refetchOnWindowFocus: false,
  });
  const edit = can("Feeds/PutFeed") && (
    <Button size="small" onClick={() => setEditing(true)}>
      Use THOR paths
    </Button>
  );
  return (
    <>
      <ErrorNotice error={error} />
      {data?.conventions && feed.conventions !== "thor" && (
        <Notice tone="warning" action={edit}>
          {data.conventions}.
        </Notice>
      )}
      {data?.unrouted && <UnroutedNotice ruleset={ruleset} unrouted={data.unrouted} />}
      {editing && <FeedDialog feed={feed} preset={{ conventions: "thor" }} onClose={() => setEditing(false)} />}
    </>
  );
}
