// The actions on the selected findings.

import { MessageSquareText, UserRound, X } from "lucide-react";

import { formatCount } from "../lib/format";
import { Button, IconButton } from "../ui";
import type { Selection } from "./selection";
import { type State, STATE_NAMES, TriageState } from "./TriageState";

interface SelectionBarProps {
  selection: Selection;
  /** The number of findings that match the filter. */
  total: number;
  /** Describes the severe findings in the selection. */
  severe: string;
  onMark: (state: State) => void;
  onNote: () => void;
  onAssign: () => void;
}

export function SelectionBar({ selection, total, severe, onMark, onNote, onAssign }: SelectionBarProps) {
  const { count } = selection;
  return (
    <div className="selection-bar row wrap" role="group" aria-label="Selection">
      <div className="row wrap">
        <IconButton icon={X} label="Clear the selection" onClick={selection.clear} />
        <strong className="num">{formatCount(count)} selected</strong>
        {severe && <span className="muted">{severe}</span>}
        {count < total && (
          <button type="button" className="link" onClick={() => selection.selectAll(total)}>
            Select all {formatCount(total)} that match
          </button>
        )}
      </div>
      <div className="row wrap">
        {STATE_NAMES.map((state, index) => (
          <Button key={state} size="small" title={`Shortcut: ${index + 1}`} onClick={() => onMark(state)}>
            <TriageState state={state} />
          </Button>
        ))}
        <Button size="small" icon={MessageSquareText} title="Shortcut: n" onClick={onNote}>
          Note…
        </Button>
        <Button size="small" icon={UserRound} title="Shortcut: t" onClick={onAssign}>
          Assign…
        </Button>
      </div>
    </div>
  );
}
