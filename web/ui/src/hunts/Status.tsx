// Shows the state of a hunt and of the event stream.

import { Badge } from "../ui";
import type { Connection, Hunt } from "./queries";

const STATES = {
  running: { tone: "accent", label: "Running" },
  caught_up: { tone: "success", label: "Caught up" },
  paused: { tone: "warning", label: "Paused" },
  held: { tone: "warning", label: "Held" },
  retired: { tone: "neutral", label: "Retired" },
} as const;

const CONNECTIONS = {
  connecting: { tone: "neutral", label: "Connecting" },
  live: { tone: "success", label: "Live" },
  reconnecting: { tone: "warning", label: "Reconnecting" },
};

export function HuntBadge({ hunt }: { hunt: Hunt }) {
  const state = hunt.awaits_approval ? "held" : hunt.state;
  const { tone, label } = STATES[state];
  const problem = describeProblem(hunt);
  return (
    <Badge tone={problem ? "warning" : tone} dot>
      {problem ? `${label}, ${problem}` : label}
    </Badge>
  );
}

function describeProblem({ dataset_check: { delay }, listing_overdue_since }: Hunt): string | undefined {
  if (delay === "key_loss" || delay === "older_workers") return "needs attention";
  return listing_overdue_since ? "listing overdue" : undefined;
}

export function LiveStatus({ connection }: { connection: Connection }) {
  return (
    <span className="hunts-live row muted small" role="status" aria-label="Updates">
      <span className={`dot tone-${CONNECTIONS[connection].tone}`} />
      {CONNECTIONS[connection].label}
    </span>
  );
}
