// Folds the rows of one report in a table into a single entry.

import "./reports.css";

import { ChevronDown, ChevronRight } from "lucide-react";

import { Text } from "../ui";

/** Groups the rows of each report at the place of its first row. A row without a report stays alone. */
export function groupByReport<T>(rows: readonly T[], reportOf: (row: T) => string | undefined): [T, ...T[]][] {
  const groups = new Map<string | number, [T, ...T[]]>();
  rows.forEach((row, index) => {
    const key = reportOf(row) ?? index;
    const group = groups.get(key);
    if (group) group.push(row);
    else groups.set(key, [row]);
  });
  return [...groups.values()];
}

interface ReportToggleProps {
  title: string;
  /** Describes the rows that are folded. */
  summary: string;
  isOpen: boolean;
  onChange: (isOpen: boolean) => void;
}

export function ReportToggle({ title, summary, isOpen, onChange }: ReportToggleProps) {
  return (
    <button type="button" className="report-toggle" aria-expanded={isOpen} onClick={() => onChange(!isOpen)}>
      {isOpen ? <ChevronDown /> : <ChevronRight />}
      <span>
        <Text value={title} truncate />
        <span className="muted small">{summary}</span>
      </span>
    </button>
  );
}
