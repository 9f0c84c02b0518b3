// Links to the files that share a header value.

import type { Schemas } from "../api/client";
import { joinUrl, withParams } from "../lib/url";

type FileTrait = Schemas["FileTrait"];

/** The names of the values, which a file's properties use too. */
export const TRAIT_NAMES: Record<FileTrait["by"], string> = {
  imphash: "Imphash",
  signer: "Signer",
  pdb_path: "PDB path",
};

export function relatedPage({ by, value, serial, text }: FileTrait): string {
  return joinUrl("/related", withParams("", { by, value, serial, subject: by === "signer" ? text : null }));
}

/** Returns the value that the URL of the page names. */
export function namedTrait(params: URLSearchParams): FileTrait | undefined {
  const by = Object.keys(TRAIT_NAMES).find((by): by is FileTrait["by"] => by === params.get("by"));
  const value = params.get("value");
  if (!by || !value) return undefined;
  const subject = by === "signer" ? params.get("subject") : null;
  return { by, value, serial: params.get("serial"), text: subject ?? value.replaceAll("\\\\", "\\") };
}
