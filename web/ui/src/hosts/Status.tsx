// Shows the status of a host.

import type { Schemas } from "../api/client";
import { OutcomeBadge } from "../reports/grades";
import { Badge, type Tone } from "../ui";

export const STATUSES: Record<Schemas["HostStatus"], { label: string; tone: Tone; meaning: string }> = {
  open_findings: { label: "Open findings", tone: "danger", meaning: "Some findings of this host need work." },
  incomplete: {
    label: "Incomplete",
    tone: "warning",
    meaning: "Some files of this host have no result, so it is not known to be clean.",
  },
  unknown: { label: "Unknown", tone: "accent", meaning: "No existing file belongs to a host with exactly this name." },
  no_open_findings: {
    label: "No open findings",
    tone: "neutral",
    meaning: "No finding is open. Any contents that were skipped are the lesser part of this host.",
  },
  clean: { label: "Clean", tone: "success", meaning: "Every file of this host was scanned, and no rule matched." },
};

/** Shows the best match of any report, and the status. A host with such a match is never shown as clean. */
export function HostBadges({ host: { status, reasons, reports, reports_incomplete } }: { host: Schemas["Host"] }) {
  const grade = (["strong", "possible"] as const).find((grade) => reports.some((report) => report.grade === grade));
  const needsWork = status === "open_findings" || status === "incomplete";
  return (
    <>
      {grade && <OutcomeBadge grade={grade} dot />}
      {(!grade || needsWork) && <StatusBadge status={status} />}
      {status === "open_findings" && reasons.length > 0 && <StatusBadge status="incomplete" />}
      {reports_incomplete && grade !== "strong" && status === "no_open_findings" && (
        <Badge tone="warning" dot>
          Reports incomplete
        </Badge>
      )}
    </>
  );
}

function StatusBadge({ status }: { status: Schemas["HostStatus"] }) {
  const { label, tone } = STATUSES[status];
  return (
    <Badge tone={tone} dot>
      {label}
    </Badge>
  );
}
