// The field that chooses a corpus of harmless files.

import { Field } from "../../ui";

/** Stands for no corpus in the URL. It is not a valid name. */
const NONE = "-";

interface KnownGoodFieldProps {
  names: string[];
  value: string | undefined;
  disabled?: boolean;
  /** Receives the new value of the URL's `known_good`. */
  onChange: (value: string) => void;
}

export function KnownGoodField({ names, value, disabled, onChange }: KnownGoodFieldProps) {
  return (
    <Field label="Known-good corpus">
      <select value={value ?? NONE} disabled={disabled} onChange={(event) => onChange(event.target.value)}>
        <option value={NONE}>None</option>
        {names.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </Field>
  );
}
