// Tracks the selected rows of a page of findings.

import { toggled } from "./filter";
import { useKeyedState } from "./paging";

interface SelectionState {
  ids: string[];
  /** Set if every finding that matches the filter is selected, to their number at that time. */
  total?: number;
  /** The row at which a range starts. */
  anchor?: string;
}

export type Selection = ReturnType<typeof selectionOf>;

/** Returns the state of a selection, which is cleared when `key` changes. */
export function useSelectionState(key: string) {
  return useKeyedState<SelectionState>(key, { ids: [] });
}

/** Returns the selection among `rows`, and the functions that change it. */
export function selectionOf(rows: string[], state: SelectionState, setState: (state: SelectionState) => void) {
  const all = state.total !== undefined;
  const ids = all ? rows : state.ids.filter((id) => rows.includes(id));
  return {
    ids,
    all,
    count: state.total ?? ids.length,
    selectAll: (total: number) => setState({ ids: rows, total }),
    clear: () => setState({ ids: [] }),
    togglePage: () => setState({ ids: ids.length === rows.length ? [] : rows }),
    /** Toggles one row, or with `range` selects every row from the previous one to it. */
    toggle(id: string, range = false) {
      const [from, to] = [rows.indexOf(state.anchor ?? id), rows.indexOf(id)];
      const between = rows.slice(Math.min(from, to), Math.max(from, to) + 1);
      setState({ ids: range && from >= 0 ? [...new Set([...ids, ...between])] : toggled(ids, id), anchor: id });
    },
  };
}
