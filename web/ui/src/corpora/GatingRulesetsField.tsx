// The input for a corpus's gating rulesets.

import type { ComponentProps } from "react";

import { useTenant } from "../session/tenant";
import { Field } from "../ui";

/** Takes names as text, because a ruleset may gate a corpus before it exists. Only curators and admins see it. */
export function GatingRulesetsField(props: Pick<ComponentProps<"input">, "value" | "onChange">) {
  const { role } = useTenant();
  if (role !== "curator" && role !== "admin") return null;
  return (
    <Field
      label="Gating rulesets"
      hint="Optional, separated by commas. They give each file a verdict for applications. A gated corpus always opens archives."
    >
      <input spellCheck={false} {...props} />
    </Field>
  );
}
