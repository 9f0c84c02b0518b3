// Names the kinds and grades of evidence, and folds away the weaker ones.

import { type ReactNode, useState } from "react";

import type { Schemas } from "../api/client";
import { VerdictBadge } from "../find/Verdict";
import { formatCount } from "../lib/format";
import { Badge } from "../ui";

/** The grades that do not make a host affected, best first. */
export const WEAK_GRADES = ["possible", "dismissed"] as const;
export const GRADE_NAMES = { strong: "Strong", possible: "Possible", dismissed: "Dismissed" };
export const GRADE_TONES = { strong: "danger", possible: "warning", dismissed: "neutral" } as const;
/** The outcome of a report or a host, by its best grade. */
const GRADE_OUTCOMES = { strong: "Affected", possible: "Possible matches", dismissed: "All matches dismissed" };
export const EVIDENCE: Record<Schemas["HitKind"], string> = {
  file_hash: "Hash of",
  rule: "Rule matched",
  recorded_hash: "Hash recorded in",
  file_name: "Name of",
  token: "Whole value in",
  fragment: "Text without boundaries in",
};

export function ResultBadge({ result: { verdict, grade } }: { result: Schemas["IndicatorResult"] }) {
  if (!grade) return <VerdictBadge verdict={verdict} />;
  return <Badge tone={GRADE_TONES[grade]}>{grade === "strong" ? "Seen" : GRADE_NAMES[grade]}</Badge>;
}

export function OutcomeBadge({ grade, dot }: { grade: Schemas["Grade"]; dot?: boolean }) {
  return (
    <Badge tone={GRADE_TONES[grade]} dot={dot}>
      {GRADE_OUTCOMES[grade]}
    </Badge>
  );
}

interface FoldProps {
  title: string;
  count?: number;
  /** The initial state. */
  open?: boolean;
  children: ReactNode;
}

/** A section that renders its content only while it is open. */
export function Fold({ title, count, open = false, children }: FoldProps) {
  const [isOpen, setOpen] = useState(open);
  return (
    <details className="report-fold" open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{count === undefined ? title : `${title} (${formatCount(count)})`}</summary>
      {isOpen && children}
    </details>
  );
}
