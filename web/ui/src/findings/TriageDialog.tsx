// The dialog that triages findings with a note.

import { useState } from "react";

import type { Schemas } from "../api/client";
import { useDraft } from "../lib/draft";
import { Field, Segmented } from "../ui";
import { BulkDialog, type BulkEdit } from "./BulkDialog";
import type { Filter } from "./filter";
import { ClosingAll, ClosingSelected } from "./OpenCounts";
import { OPEN_STATES, type State, STATE_OPTIONS } from "./TriageState";

export const MAX_NOTE_LENGTH = 2000;

const OPTIONS = [{ value: "unchanged" as const, label: "Unchanged" }, ...STATE_OPTIONS];

interface TriageDialogProps extends BulkEdit {
  initialState: State | "unchanged";
  /** The findings of a bulk decision, or their filter. The dialog counts those that it would close. */
  selected?: Schemas["FindingSummary"][] | Filter;
}

export function TriageDialog({ initialState, selected, onClose, ...edit }: TriageDialogProps) {
  const [state, setState] = useState(initialState);
  const [note, setNote] = useDraft<string>("triage");
  const closes = state !== "unchanged" && !OPEN_STATES.includes(state);

  function close() {
    setNote(undefined);
    onClose();
  }

  return (
    <BulkDialog
      {...edit}
      verb="Triage"
      action="Update"
      change={{ state: state === "unchanged" ? undefined : state, note: note?.trim() || undefined }}
      onClose={close}
    >
      <div className="triage-states">
        <Segmented<State | "unchanged"> label="State" value={state} options={OPTIONS} onChange={setState} />
      </div>
      <Field label="Note" hint="A note moves the existing notes to the history. Leave it empty to keep them.">
        <textarea
          rows={3}
          maxLength={MAX_NOTE_LENGTH}
          value={note ?? ""}
          onChange={({ target }) => setNote(target.value)}
        />
      </Field>
      {closes &&
        selected &&
        (Array.isArray(selected) ? <ClosingSelected findings={selected} /> : <ClosingAll filter={selected} />)}
    </BulkDialog>
  );
}
