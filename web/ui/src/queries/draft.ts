// Recognizes pasted rules, and keeps the rules of the next query.

import { useDraft } from "../lib/draft";
import { suggestName } from "../lib/names";
import { type Conventions, DEFAULT_CONVENTIONS } from "../rules/conventions";
import { DEFAULT_ENGINE, type Engine } from "../rules/engine";

export const RULES_SEARCH = "/search?rules=1";

const RULE_HEADER = /(?:^|[\s}])rule\s+([A-Za-z_]\w*)\s*(?::[\w\s]{0,1000})?\{/;

export interface QueryDraft {
  text: string;
  /** Empty to derive the name from the first rule. */
  name: string;
  /** Empty for all corpora. */
  corpora: string[];
  engine: Engine;
  conventions: Conventions;
  /** The query that is being edited. Running under its name replaces it. */
  edits?: { name: string; path: string };
}

export const EMPTY_DRAFT: QueryDraft = {
  text: "",
  name: "",
  corpora: [],
  engine: DEFAULT_ENGINE,
  conventions: DEFAULT_CONVENTIONS,
};

export function useQueryDraft() {
  const [draft, setDraft] = useDraft<QueryDraft>("query");
  return [draft ?? EMPTY_DRAFT, setDraft] as const;
}

/** Returns whether a text is YARA rules and no pattern. The rules need not compile. */
export function looksLikeRules(text: string): boolean {
  return /\b(?:condition|strings)\s*:/.test(text) && /(?:^|[\s}])rule\s+\w/.test(text);
}

/** Returns the name that a query probably gets by default. It may be empty. */
export function derivedName(text: string): string {
  return suggestName(RULE_HEADER.exec(text)?.[1] ?? "");
}
