// The input for a corpus's host pattern.

import type { ComponentProps } from "react";

import { Field } from "../ui";

export function HostPatternField(props: Pick<ComponentProps<"input">, "value" | "onChange">) {
  return (
    <Field
      label="Host pattern"
      hint="Optional. The start of each path inside the corpus, with {host} where the machine's name is. Changing it needs no rescan."
    >
      <input spellCheck={false} placeholder="{host}/ or collections/*/{host}/" {...props} />
    </Field>
  );
}
