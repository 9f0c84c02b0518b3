// Marks a finding whose file is gone, or that the scan results no longer have.

import type { Schemas } from "../api/client";
import { Badge } from "../ui";

export function Presence({ finding: { gone, kept } }: { finding: Schemas["FindingSummary"] }) {
  if (kept) return <Badge>No longer reported</Badge>;
  return gone ? <Badge>Deleted</Badge> : null;
}
