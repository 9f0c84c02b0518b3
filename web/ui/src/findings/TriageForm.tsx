// Shows and changes the triage of one finding.

import type { Schemas } from "../api/client";
import { useDraft } from "../lib/draft";
import { Button, ErrorNotice, Segmented, Text, Time } from "../ui";
import { useTriage } from "./queries";
import { MAX_NOTE_LENGTH } from "./TriageDialog";
import { type State, STATE_OPTIONS } from "./TriageState";

export function TriageForm({ finding: { id, triage } }: { finding: Schemas["FindingSummary"] }) {
  const [draft, setDraft] = useDraft<string>(`note.${id}`);
  const mutation = useTriage(triage.state);
  const edited = draft !== undefined && draft !== triage.note;
  const state = (mutation.isPending && mutation.variables.state) || triage.state;

  /** Saves the note if it was edited, and the state if one is given. */
  function save(state?: State) {
    mutation.mutate({ ids: [id], state, note: edited ? draft : undefined }, { onSuccess: () => setDraft(undefined) });
  }

  return (
    <div className="triage-form">
      <div className="triage-states">
        <Segmented label="Triage state" value={state} options={STATE_OPTIONS} onChange={save} />
      </div>
      <textarea
        aria-label="Note"
        placeholder="Add a note…"
        maxLength={MAX_NOTE_LENGTH}
        readOnly={mutation.isPending}
        value={draft ?? triage.note}
        onChange={({ target }) => setDraft(target.value)}
        onKeyDown={(event) => {
          if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && edited) save();
          if (event.key === "Escape") event.currentTarget.blur();
        }}
      />
      {(edited || triage.user) && (
        <div className="row">
          <span className="muted small spacer truncate">
            {triage.user && (
              <>
                Triaged by <Text value={triage.user} /> <Time value={triage.time} />
              </>
            )}
          </span>
          {edited && (
            <Button size="small" variant="primary" busy={mutation.isPending} onClick={() => save()}>
              Save note
            </Button>
          )}
        </div>
      )}
      <ErrorNotice error={mutation.error} />
    </div>
  );
}
