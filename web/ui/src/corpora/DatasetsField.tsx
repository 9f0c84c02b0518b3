// The input for a corpus's datasets, in the syntax of `--dataset`.

import type { ComponentProps } from "react";

import type { Schemas } from "../api/client";
import { words } from "../lib/form";
import { Field } from "../ui";
import type { Corpus } from "./queries";

/** Takes names as text, because only the workers know which datasets exist. */
export function DatasetsField(props: Pick<ComponentProps<"input">, "value" | "onChange">) {
  return (
    <Field
      label="Datasets"
      hint="Optional, separated by commas. NAME:good sets known_good for the listed files, and NAME:bad gives them a finding."
    >
      <input spellCheck={false} placeholder="nsrl:good, bazaar:bad" {...props} />
    </Field>
  );
}

export function formatDatasets({ datasets, dataset_roles }: Corpus): string {
  const roles = new Map(Object.entries(dataset_roles));
  return datasets.map((name) => (roles.has(name) ? `${name}:${roles.get(name)}` : name)).join(", ");
}

/** Returns the settings for the field's text. Throws an error for an unknown role. */
export function parseDatasets(text: string): Pick<Corpus, "datasets" | "dataset_roles"> {
  const datasets: string[] = [];
  const roles = new Map<string, Schemas["DatasetRole"]>();
  for (const word of words(text)) {
    const [name = "", ...suffixes] = word.split(":");
    const role = suffixes.join(":");
    if (role === "good" || role === "bad") {
      roles.set(name, role);
    } else if (suffixes.length > 0) {
      throw new Error(`"${role}" is not a dataset's role; write ${name}:good, ${name}:bad or only ${name}`);
    }
    datasets.push(name);
  }
  return { datasets, dataset_roles: Object.fromEntries(roles) };
}
