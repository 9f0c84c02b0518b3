// The link from a file to its similar files.

import { GitCompareArrows } from "lucide-react";

import type { StoredFile } from "../files/links";
import { useTenant } from "../session/tenant";
import { LinkButton } from "../ui";
import { similarPage } from "./examples";

interface SimilarLinkProps {
  sha256: string;
  /** The stored file to read if the hash is not recorded. */
  source: StoredFile | undefined;
  small?: boolean;
}

/** Nothing is read until the user follows the link. */
export function SimilarLink({ sha256, source, small }: SimilarLinkProps) {
  const { can } = useTenant();
  if (!can("Search/Find")) return null;
  return (
    <LinkButton to={similarPage(sha256, source)} icon={GitCompareArrows} size={small ? "small" : undefined}>
      Similar files
    </LinkButton>
  );
}
