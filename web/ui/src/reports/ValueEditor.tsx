// Corrects an indicator's type and value in its row. The server validates them when the report is checked.

import type { Schemas } from "../api/client";
import { useForm } from "../lib/form";
import { Button } from "../ui";
import { KIND_NAMES } from "./Indicator";

type Indicator = Schemas["ReportIndicator"];

interface ValueEditorProps {
  indicator: Indicator;
  onSave: (changes: Partial<Indicator>) => void;
  onClose: () => void;
}

const VALUE_KINDS = Object.entries(KIND_NAMES).filter(([kind]) => kind !== "yara_rule");

export function ValueEditor({ indicator: { kind, value, label }, onSave, onClose }: ValueEditorProps) {
  const { values, text } = useForm(() => ({ kind, value }));
  const isRule = kind === "yara_rule";
  const input = { "aria-label": "Value", className: "mono", required: true, autoFocus: true, spellCheck: false };

  function save() {
    // The label of a rule is its name.
    const name = isRule ? /^[ \t]*(?:(?:private|global)\s+)*rule\s+(\w+)/m.exec(values.value)?.[1] : undefined;
    onSave({ kind: values.kind, value: values.value.trim(), label: name ?? label });
    onClose();
  }

  return (
    <form
      className="report-editor row wrap"
      onKeyDown={({ key }) => key === "Escape" && onClose()}
      onSubmit={(event) => {
        event.preventDefault();
        save();
      }}
    >
      {isRule ? (
        <textarea rows={12} {...input} {...text("value")} />
      ) : (
        <>
          <input {...input} {...text("value")} />
          <select aria-label="Read as" {...text("kind")}>
            {VALUE_KINDS.map(([kind, name]) => (
              <option key={kind} value={kind}>
                {name}
              </option>
            ))}
          </select>
        </>
      )}
      <Button type="submit" variant="primary">
        Save
      </Button>
      <Button onClick={onClose}>Cancel</Button>
    </form>
  );
}
