// Shows the severity that a rule states, which is a word or a score.

import { Text } from "./Text";

const LEVELS = new Map([
  ["info", 1],
  ["informational", 1],
  ["low", 1],
  ["medium", 2],
  ["moderate", 2],
  ["high", 3],
  ["critical", 4],
]);

/** Returns 1 (low) to 4 (critical), or 0 if the severity is unknown. Scores range from 0 to 100. */
export function severityLevel(value: string | null | undefined): number {
  if (!value) return 0;
  if (!/^\d+$/.test(value)) return LEVELS.get(value.toLowerCase()) ?? 0;
  return [0, 40, 70, 90].filter((minimum) => Number(value) >= minimum).length;
}

export function Severity({ value }: { value: string | null | undefined }) {
  const level = severityLevel(value);
  return (
    <span className="severity" data-level={level}>
      <svg width="14" height="12" aria-hidden>
        {[1, 2, 3, 4].map((bar) => (
          <rect
            key={bar}
            className={bar <= level ? "severity-on" : undefined}
            x={(bar - 1) * 3.75}
            y={12 - bar * 3}
            width="2.5"
            height={bar * 3}
            rx="0.75"
          />
        ))}
      </svg>
      {value && value !== "none" ? <Text value={value} truncate /> : <span className="muted">None</span>}
    </span>
  );
}
