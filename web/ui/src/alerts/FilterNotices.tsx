// Warns about the parts of a destination's filter that select nothing.

import { useQuery } from "@tanstack/react-query";

import { corporaQuery } from "../corpora/queries";
import { rulesetsQuery } from "../rules/queries";
import { useTenant } from "../session/tenant";
import { Notice, Text } from "../ui";
import type { Destination } from "./queries";

export function FilterNotices({ destination: { filter, filter_problem } }: { destination: Destination }) {
  const { tenant } = useTenant();
  const rulesets = useQuery(rulesetsQuery(tenant)).data;
  const corpora = useQuery(corporaQuery(tenant)).data;
  const problems = [
    ...(filter_problem ? [filter_problem.replace(/^n/, "N")] : []),
    ...unknown(filter.rulesets, rulesets).map((name) => `There is no ruleset ${name}.`),
    ...unknown(filter.corpora, corpora).map((name) => `There is no corpus ${name}.`),
  ];
  if (problems.length === 0) return null;
  return (
    <Notice tone="warning" title="A part of the filter selects nothing">
      {problems.map((problem) => (
        <p key={problem}>
          <Text value={problem} />
        </p>
      ))}
    </Notice>
  );
}

function unknown(names: string[] = [], existing: { name: string }[] | undefined): string[] {
  return names.filter((name) => existing?.every((other) => other.name !== name));
}
