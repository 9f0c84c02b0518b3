// Completes keywords, built-in variables and the patterns of the current rule.

import { type CompletionContext, type CompletionResult, ifNotIn } from "@codemirror/autocomplete";

import { KEYWORDS } from "./yara";

const VARIABLES = [
  "extension",
  "filename",
  "filepath",
  "filetype",
  "known_bad",
  "known_good",
  "md5",
  "owner",
  "prevalence",
];
const WORDS = [
  ...KEYWORDS.map((label) => ({ label })),
  ...VARIABLES.map((label) => ({ label, detail: "built-in variable" })),
];

/** The number of characters before the cursor that are searched for patterns. */
const LOOKBEHIND = 50_000;

function complete(context: CompletionContext): CompletionResult | null {
  const word = context.matchBefore(/[$#@!.]?\w*/);
  if (!word || word.text.startsWith(".")) return null;
  if (/^[$#@!]/.test(word.text)) return { from: word.from + 1, options: patterns(context), validFor: /^\w*$/ };
  return word.text.length >= 3 || context.explicit ? { from: word.from, options: WORDS, validFor: /^\w{3,}$/ } : null;
}

/** Returns the patterns that the rule defines, if the cursor is in its condition. */
function patterns({ state, pos }: CompletionContext) {
  const before = state.sliceDoc(Math.max(0, pos - LOOKBEHIND), pos);
  const section = before.slice(Math.max(0, before.lastIndexOf("strings:")));
  if (!/condition:[^}]*$/.test(section)) return [];
  return [...section.matchAll(/\$(\w+)\s*=/g)].map(([, label = ""]) => ({ label }));
}

export const completeYara = ifNotIn(["comment", "string"], complete);
