// Names the grades of evidence, and folds away the weaker ones.

import { type ReactNode, useState } from "react";

import type { Schemas } from "../api/client";
import { VerdictBadge } from "../find/Verdict";
import { formatCount } from "../lib/format";
import { Badge } from "../ui";

/** The grades that do not make a host affected, best first. */
export const WEAK_GRADES = ["possible", "dismissed"] as const;
export const GRADE_NAMES = { possible: "Possible", dismissed: "Dismissed" };

export function ResultBadge({ result: { verdict, grade } }: { result: Schemas["IndicatorResult"] }) {
  if (!grade) return <VerdictBadge verdict={verdict} />;
  if (grade === "strong") return <Badge tone="danger">Seen</Badge>;
  return <Badge tone={grade === "possible" ? "warning" : "neutral"}>{GRADE_NAMES[grade]}</Badge>;
}

interface FoldProps {
  title: string;
  count: number;
  /** The initial state. */
  open?: boolean;
  children: ReactNode;
}

/** A section that renders its content only while it is open. */
export function Fold({ title, count, open = false, children }: FoldProps) {
  const [isOpen, setOpen] = useState(open);
  return (
    <details className="report-fold" open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>
        {title} ({formatCount(count)})
      </summary>
      {isOpen && children}
    </details>
  );
}
