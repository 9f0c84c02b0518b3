// Warns that rules ran with the default values of dataset variables.

import { Notice, Text } from "../ui";

export function UnsetVariables({ variables, corpus }: { variables: string[]; corpus?: string }) {
  if (variables.length === 0) return null;
  const source = corpus ? `No dataset of the corpus ${corpus}` : "No dataset";
  const defaults = variables.length === 1 ? "its default value" : "their default values";
  return (
    <Notice tone="warning">
      <Text value={`${source} sets ${variables.join(" or ")}, so the rules saw ${defaults}.`} />
    </Notice>
  );
}
