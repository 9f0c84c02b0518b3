// The dialog that triages findings with a note.

import { useState } from "react";

import { ApiError, type Schemas } from "../api/client";
import { useDraft } from "../lib/draft";
import { plural } from "../lib/format";
import { Button, Dialog, ErrorNotice, Field, Notice, Segmented } from "../ui";
import { useTriage } from "./queries";
import { type State, STATE_OPTIONS } from "./TriageState";

export const MAX_NOTE_LENGTH = 2000;

interface TriageDialogProps {
  target: Pick<Schemas["TriageRequest"], "ids" | "filter" | "expected">;
  initialState: State;
  onClose: () => void;
  onDone: () => void;
  /** Called if the number of findings differs from `expected`. */
  onConflict: () => void;
}

export function TriageDialog({ target, initialState, onClose, onDone, onConflict }: TriageDialogProps) {
  const [state, setState] = useState(initialState);
  const [note, setNote] = useDraft<string>("triage");
  const triage = useTriage();
  const findings = plural(target.ids?.length ?? target.expected ?? 0, "finding");

  function close() {
    setNote(undefined);
    onClose();
  }

  function submit() {
    const onSuccess = () => {
      onDone();
      close();
    };
    const onError = (error: Error) => error instanceof ApiError && error.status === 409 && onConflict();
    if (!triage.isPending) triage.mutate({ ...target, state, note: note?.trim() || undefined }, { onSuccess, onError });
  }

  return (
    <Dialog
      title={`Triage ${findings}`}
      onClose={close}
      onSubmit={submit}
      footer={
        <>
          <Button onClick={close}>Cancel</Button>
          <Button type="submit" variant="primary" busy={triage.isPending}>
            Update {findings}
          </Button>
        </>
      }
    >
      {target.filter && (
        <Notice tone="warning">This changes every finding that matches the filters, on all pages.</Notice>
      )}
      <div className="triage-states">
        <Segmented label="State" value={state} options={STATE_OPTIONS} onChange={setState} />
      </div>
      <Field label="Note" hint="A note replaces the existing notes. Leave it empty to keep them.">
        <textarea
          rows={3}
          maxLength={MAX_NOTE_LENGTH}
          value={note ?? ""}
          onChange={({ target }) => setNote(target.value)}
        />
      </Field>
      <ErrorNotice error={triage.error} />
    </Dialog>
  );
}
