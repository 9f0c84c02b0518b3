// Small indicators.

import type { ReactNode } from "react";

import { classes } from "../lib/classes";

export type Tone = "neutral" | "accent" | "success" | "warning" | "danger";

export function Badge({ tone = "neutral", dot, children }: { tone?: Tone; dot?: boolean; children: ReactNode }) {
  return <span className={classes("badge", `tone-${tone}`, dot && "badge-dot")}>{children}</span>;
}

export function Kbd({ children }: { children: ReactNode }) {
  return <kbd className="kbd">{children}</kbd>;
}

/** A progress bar. `value` is a fraction. */
export function Progress({ label, value, tone = "accent" }: { label: string; value: number; tone?: Tone }) {
  const percent = Math.floor(Math.min(Math.max(value || 0, 0), 1) * 100);
  return (
    <div className={`progress tone-${tone}`} role="progressbar" aria-label={label} aria-valuenow={percent}>
      <div style={{ width: `${percent}%` }} />
    </div>
  );
}
