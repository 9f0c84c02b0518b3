// Tracks the selected rules.

import { useKeyedState } from "../../findings/paging";
import { keyOf, type Rule } from "./list";

interface SelectionState {
  rules: Map<string, Rule>;
  /** The key of the row at which a range starts. */
  anchor?: string;
}

export type Selection = ReturnType<typeof useSelection>;

/** Returns the selection, which may reach beyond `rows`. It is cleared when `filterKey` changes. */
export function useSelection(filterKey: string, rows: Rule[]) {
  const [state, setState] = useKeyedState<SelectionState>(filterKey, { rules: new Map() });
  const entries = (rules: Rule[]) => rules.map((rule) => [keyOf(rule), rule] as const);
  const has = (rule: Rule) => state.rules.has(keyOf(rule));
  const replace = (rules: Rule[]) => setState({ rules: new Map(entries(rules)) });
  return {
    rules: [...state.rules.values()],
    has,
    replace,
    toggleRows: () => replace(rows.every(has) ? [] : rows),
    /** Toggles one row, or with `range` selects every row from the previous one to it. */
    toggle(rule: Rule, range: boolean) {
      const [from, to] = [rows.findIndex((row) => keyOf(row) === state.anchor), rows.indexOf(rule)];
      const isRange = range && from >= 0;
      const added = isRange ? rows.slice(Math.min(from, to), Math.max(from, to) + 1) : [rule];
      const rules = new Map([...state.rules, ...entries(added)]);
      if (!isRange && has(rule)) rules.delete(keyOf(rule));
      setState({ rules, anchor: keyOf(rule) });
    },
  };
}
