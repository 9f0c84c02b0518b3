// The field that chooses the corpora to search.

import { Field } from "../ui";

interface CorpusFieldProps {
  names: string[];
  /** Empty for all corpora. */
  value: string[];
  onChange: (corpora: string[]) => void;
}

/** Chooses one corpus or all. Several that are already chosen can be kept. */
export function CorpusField({ names, value, onChange }: CorpusFieldProps) {
  const chosen = value.join(", ");
  const options = [...new Set([chosen, ...names])].filter(Boolean).sort();
  return (
    <Field label="Corpus">
      <select value={chosen} onChange={({ target }) => onChange(target.value ? target.value.split(", ") : [])}>
        <option value="">All corpora</option>
        {options.map((option) => (
          <option key={option}>{option}</option>
        ))}
      </select>
    </Field>
  );
}
