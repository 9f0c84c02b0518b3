import { Badge } from "../ui";
import type { Ruleset } from "./queries";

const STATES = {
  active: { tone: "success", label: "Active" },
  paused: { tone: "warning", label: "Paused" },
  retired: { tone: "neutral", label: "Retired" },
} as const;

export const PRIORITIES = { sweep: "Normal", background: "Background", urgent: "Urgent" };

export function StateBadge({ state }: { state: Ruleset["state"] }) {
  return (
    <Badge tone={STATES[state].tone} dot>
      {STATES[state].label}
    </Badge>
  );
}
