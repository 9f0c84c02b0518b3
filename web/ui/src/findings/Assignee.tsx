// Shows and changes the assignee of findings.

import { UserRound } from "lucide-react";
import { useId, useState } from "react";

import type { Schemas } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Field, Text } from "../ui";
import { AssigneeOptions } from "./AssigneeOptions";
import { BulkDialog, type BulkEdit } from "./BulkDialog";
import { useTriage } from "./queries";

export function Assignee({ finding: { id, triage } }: { finding: Schemas["FindingSummary"] }) {
  const { user } = useTenant();
  const [editing, setEditing] = useState(false);
  const mutation = useTriage();
  const isMine = triage.assignee === user;
  return (
    <>
      <div className="row" role="group" aria-label="Assignment">
        <UserRound className="muted" />
        <span className="spacer truncate">
          {triage.assignee ? <Text value={triage.assignee} truncate /> : <span className="muted">Unassigned</span>}
        </span>
        <Button
          size="small"
          busy={mutation.isPending}
          title={isMine ? undefined : "Shortcut: m"}
          onClick={() => mutation.mutate({ ids: [id], assignee: isMine ? "" : user })}
        >
          {isMine ? "Unassign" : "Assign to me"}
        </Button>
        <Button size="small" title="Shortcut: t" onClick={() => setEditing(true)}>
          Assign…
        </Button>
      </div>
      <ErrorNotice error={mutation.error} />
      {editing && <AssignDialog target={{ ids: [id] }} initial={triage.assignee} onClose={() => setEditing(false)} />}
    </>
  );
}

/** Asks for an assignee, starting with `initial` or else the current user. */
export function AssignDialog({ initial, ...edit }: BulkEdit & { initial?: string | null }) {
  const { user } = useTenant();
  const [name, setName] = useState(initial ?? user);
  const assignee = name.trim();
  const options = useId();
  return (
    <BulkDialog {...edit} verb="Assign" action={assignee ? "Assign" : "Unassign"} change={{ assignee }}>
      <Field label="Assignee" hint="Type to choose among the known users. Leave it empty to unassign.">
        <input
          list={options}
          autoComplete="off"
          spellCheck={false}
          value={name}
          onFocus={({ target }) => target.select()}
          onChange={({ target }) => setName(target.value)}
        />
      </Field>
      <AssigneeOptions id={options} />
    </BulkDialog>
  );
}
