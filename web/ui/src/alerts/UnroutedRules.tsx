// Warns about the rules that a destination's filter skips, and that no other destination receives.

import { useQuery } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";
import { UnroutedNotice } from "../rules/UnroutedNotice";
import { useTenant } from "../session/tenant";
import { ErrorNotice, Notice } from "../ui";
import type { Destination } from "./queries";

export function UnroutedRules({ destination: { name, filter, status } }: { destination: Destination }) {
  const { tenant, can } = useTenant();
  const params = { path: { tenant, name } };
  const isActive = status.state !== "paused" && status.state !== "awaiting_approval";
  const { data, error } = useQuery({
    queryKey: [tenant, "warnings", "destination", name, filter, isActive],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/destinations/{name}/warnings", { params, signal })),
    enabled: can("Scan/ReadRuleset"),
    // The server reads the rules for each request.
    refetchOnWindowFocus: false,
  });
  return (
    <>
      <ErrorNotice error={error} />
      {data?.unrouted.map(({ ruleset, warning }) => (
        <UnroutedNotice key={ruleset} ruleset={ruleset} unrouted={warning} title={`Ruleset ${ruleset}`} />
      ))}
      {data && data.unchecked.length > 0 && (
        <Notice>Not checked for rules that reach no destination: {data.unchecked.join(", ")}.</Notice>
      )}
    </>
  );
}
