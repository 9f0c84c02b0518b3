// Names the meanings that a ruleset can give to the built-in variables, and lets the user choose one.

import type { ComponentProps } from "react";

import type { Schemas } from "../api/client";
import { Notice } from "../ui";

export type Conventions = Schemas["Conventions"];

export const DEFAULT_CONVENTIONS: Conventions = "dragnet";
export const CONVENTIONS: Record<Conventions, string> = { dragnet: "Dragnet paths", thor: "THOR paths" };
export const CONVENTIONS_HINT = "Rules for THOR and LOKI expect Windows paths.";

interface ConventionsSelectProps extends Omit<ComponentProps<"select">, "value" | "onChange"> {
  value: Conventions;
  onChange: (conventions: Conventions) => void;
}

export function ConventionsSelect({ onChange, ...props }: ConventionsSelectProps) {
  return (
    <select {...props} onChange={(event) => onChange(event.target.value as Conventions)}>
      {Object.entries(CONVENTIONS).map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}

/** Explains a change of a ruleset's conventions. `from` is undefined if the ruleset does not exist yet. */
export function ConventionsSwitchNotice({ from, to }: { from: Conventions | undefined; to: Conventions }) {
  if (from === undefined || from === to) return null;
  return (
    <Notice>
      Switching from {CONVENTIONS[from]} to {CONVENTIONS[to]} rescans with the rules that test a file’s path, name, type
      or owner.
    </Notice>
  );
}
