// Names the rule of a finding. A rule that a report generated is shown as its indicator.

import type { Schemas } from "../api/client";
import { Text } from "../ui";

type Rule = Pick<Schemas["FindingSummary"], "rule" | "indicator" | "indicator_label">;

export function RuleName({ finding: { rule, indicator, indicator_label } }: { finding: Rule }) {
  if (!indicator) return rule;
  return (
    <>
      <Text value={indicator} truncate />
      {indicator_label && indicator_label !== indicator && (
        <div className="muted small">
          <Text value={indicator_label} truncate />
        </div>
      )}
    </>
  );
}

/** Returns the indicator of a rule if `indicators` has one, and otherwise the rule's name. */
export function ruleTitle(rule: string, indicators: Record<string, string> = {}): string {
  // A rule may be named `constructor`.
  return (Object.hasOwn(indicators, rule) && indicators[rule]) || rule;
}
