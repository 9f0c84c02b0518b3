// Reports the findings that a retired ruleset leaves open, and those that a reactivated one leaves closed.

import { useQuery } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";
import { inboxLink } from "../findings/filter";
import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, LinkButton, Notice } from "../ui";
import { describeOpen, openFindingsQuery, useRetire, useSetState } from "./retirement";

/** Counts the open findings of a retired ruleset, and offers to close the untouched ones. */
export function RetiredNotice({ ruleset }: { ruleset: string }) {
  const { tenant, can } = useTenant();
  const { data: open, error } = useQuery(openFindingsQuery(tenant, ruleset));
  const retire = useRetire(ruleset);
  if (!open) return <ErrorNotice error={error} />;
  const mayHaveUntouched = open.untouched > 0 || open.warnings.length > 0;
  if (!mayHaveUntouched && open.started === 0) return null;
  const action = (
    <>
      {mayHaveUntouched && can("Triage/SetTriage") && (
        <Button size="small" busy={retire.isPending} onClick={() => retire.mutate(true)}>
          Close untouched findings
        </Button>
      )}
      <LinkButton size="small" to={inboxLink({ ruleset })}>
        Show findings
      </LinkButton>
    </>
  );
  return (
    <>
      <Notice action={action}>This ruleset is retired. {describeOpen(open)}</Notice>
      <ErrorNotice error={retire.error} />
    </>
  );
}

/** Warns about findings that are still closed, because the ruleset is paused or has only just become active. */
export function StillClosedNotice({ ruleset, isPaused }: { ruleset: string; isPaused: boolean }) {
  const { tenant } = useTenant();
  const params = { path: { tenant, name: ruleset } };
  const { data } = useQuery({
    queryKey: [tenant, "warnings", "ruleset", ruleset],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/warnings", { params, signal })),
    // The server reads the rules for each request.
    refetchOnWindowFocus: false,
  });
  const setState = useSetState(ruleset);
  if (!data?.closed_findings) return null;
  const action = (
    <Button size="small" busy={setState.isPending} onClick={() => setState.mutate("active")}>
      {isPaused ? "Resume and reopen findings" : "Reopen findings"}
    </Button>
  );
  return (
    <Notice tone="warning" action={action}>
      The inbox lacks {plural(data.closed_findings, "finding")} closed when this ruleset was retired.
    </Notice>
  );
}
