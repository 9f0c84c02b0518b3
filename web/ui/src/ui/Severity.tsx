// Shows the severity level of a rule, which the server derives from the rule's metadata and tags.

import { Text } from "./Text";

const BARS = new Map([
  ["informational", 1],
  ["low", 1],
  ["medium", 2],
  ["high", 3],
  ["critical", 4],
]);
export const SEVERITY_LEVELS = [...BARS.keys()];

/** Returns a sort key that grows with the severity level. It is lowest if there is no level. */
export function severityRank(level: string | null | undefined): number {
  return SEVERITY_LEVELS.indexOf(level ?? "");
}

export function Severity({ level }: { level: string | null | undefined }) {
  const bars = BARS.get(level ?? "") ?? 0;
  return (
    <span className="severity" data-level={bars}>
      <svg width="14" height="12" aria-hidden>
        {[1, 2, 3, 4].map((bar) => (
          <rect
            key={bar}
            className={bar <= bars ? "severity-on" : undefined}
            x={(bar - 1) * 3.75}
            y={12 - bar * 3}
            width="2.5"
            height={bar * 3}
            rx="0.75"
          />
        ))}
      </svg>
      {level && level !== "none" ? (
        <Text value={level === "informational" ? "info" : level} truncate />
      ) : (
        <span className="muted">None</span>
      )}
    </span>
  );
}
