// The link from a file to its similar files.

import { GitCompareArrows } from "lucide-react";

import { useTenant } from "../session/tenant";
import { LinkButton } from "../ui";

/** Nothing is read until the user follows the link. */
export function SimilarLink({ sha256, small }: { sha256: string; small?: boolean }) {
  const { can } = useTenant();
  if (!can("Search/Find")) return null;
  return (
    <LinkButton to={`/similar?sample=${sha256}`} icon={GitCompareArrows} size={small ? "small" : undefined}>
      Similar files
    </LinkButton>
  );
}
