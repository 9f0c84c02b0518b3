// The link from a file to its similar files.

import { GitCompareArrows } from "lucide-react";

import { useTenant } from "../session/tenant";
import { LinkButton } from "../ui";

/** `small` is for the heading of a section. */
export function SimilarLink({ sha256, small }: { sha256: string; small?: boolean }) {
  const { can } = useTenant();
  if (!can("Search/Find")) return null;
  return (
    <LinkButton
      to={`/similar?sample=${sha256}`}
      icon={GitCompareArrows}
      variant={small ? "ghost" : undefined}
      size={small ? "small" : undefined}
    >
      Similar files
    </LinkButton>
  );
}
