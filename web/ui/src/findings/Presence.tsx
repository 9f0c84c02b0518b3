// Marks a finding that was reopened, whose file is gone, or that the scan results no longer have.

import type { Schemas } from "../api/client";
import { Badge, Notice } from "../ui";
import { VersionLink } from "./Timeline";
import { OPEN_STATES } from "./TriageState";

const REASONS = {
  touched: { label: "Touched", text: "touched, with no change of content" },
  replaced: { label: "Replaced", text: "replaced" },
  deleted: { label: "Deleted", text: "deleted" },
  excluded: { label: "Excluded", text: "excluded from the corpus" },
  unknown: { label: "Gone", text: "excluded, deleted or changed" },
};

export function GoneBadge({ reason }: { reason: string | null }) {
  const known = Object.entries(REASONS).find(([name]) => name === reason)?.[1];
  return <Badge>{(known ?? REASONS.unknown).label}</Badge>;
}

export function KeptBadge() {
  return <Badge>No longer reported</Badge>;
}

export function Presence({ finding }: { finding: Schemas["FindingSummary"] }) {
  if (finding.kept) return <KeptBadge />;
  if (finding.gone) return <GoneBadge reason={finding.gone_reason} />;
  return isReopened(finding) ? <Badge tone="warning">Reopened</Badge> : null;
}

export function PresenceNotices({ finding }: { finding: Schemas["FindingSummary"] }) {
  const { id, latest_id, kept, gone, gone_reason } = finding;
  return (
    <>
      {isReopened(finding) && <Notice tone="warning">This finding was closed, and has reopened.</Notice>}
      {kept && (
        <Notice>
          The scan results no longer have this finding. It stays in the inbox until it is closed, because work on it has
          started.
        </Notice>
      )}
      {gone && <Notice>The file has since been {REASONS[gone_reason ?? "unknown"].text}.</Notice>}
      {latest_id !== id && <VersionLink id={latest_id}>Show the latest version</VersionLink>}
    </>
  );
}

function isReopened({ transition, triage }: Schemas["FindingSummary"]) {
  return transition === "reopened" && OPEN_STATES.includes(triage.state);
}
