// Confirms retiring a ruleset, and offers to close its untouched findings.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { formatCount, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, Dialog, ErrorNotice, Loading, Notice } from "../ui";
import { describeOpen, type OpenFindings, openFindingsQuery, useRetire } from "./retirement";

export function RetireDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const { tenant, can } = useTenant();
  const query = useQuery({ ...openFindingsQuery(tenant, name), staleTime: 0 });
  const retire = useRetire(name);
  const [closes, setCloses] = useState(false);
  const open = query.data;
  const hasNoneToClose = open?.untouched === 0 && open.suppressed === 0 && open.warnings.length === 0;
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button variant="danger" busy={retire.isPending} onClick={() => retire.mutate(closes, { onSuccess: onClose })}>
        Retire
      </Button>
    </>
  );
  return (
    <Dialog title={`Retire ${name}?`} onClose={onClose} footer={footer}>
      <p>Its hunts end, and new files are no longer scanned with its rules. Deploying it again reactivates it.</p>
      {query.isPending && <Loading label="Counting its findings" />}
      {!query.isPending && !hasNoneToClose && can("Triage/SetTriage") && (
        <Checkbox label={closeLabel(open)} checked={closes} onChange={setCloses} />
      )}
      {open && (
        <Notice>
          {describeOpen(closes ? { ...open, untouched: 0 } : open)}
          {closes && " The closed findings reopen if the ruleset is deployed again."}
        </Notice>
      )}
      <ErrorNotice error={retire.error ?? query.error} />
    </Dialog>
  );
}

function closeLabel(open: OpenFindings | undefined): string {
  if (!open || open.warnings.length > 0) return "Close its untouched findings";
  const label = `Close ${plural(open.untouched + open.suppressed, "untouched finding")}`;
  return open.suppressed > 0 ? `${label}, including ${formatCount(open.suppressed)} suppressed` : label;
}
