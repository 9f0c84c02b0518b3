// Converts the compiler's lines and columns to offsets in the editor.

import type { Diagnostic } from "@codemirror/lint";
import type { Text } from "@codemirror/state";

import type { Schemas } from "../api/client";
import { visible } from "../lib/text";

/** Returns the offset of a position. Lines and columns start at 1, and columns count code points. */
export function offsetAt(doc: Text, line: number, column: number): number {
  const { from, text } = doc.line(Math.min(Math.max(line, 1), doc.lines));
  let offset = 0;
  for (let count = 1; count < column && offset < text.length; count++) {
    offset += (text.codePointAt(offset) ?? 0) > 0xffff ? 2 : 1;
  }
  return from + offset;
}

export function toDiagnostic(doc: Text, problem: Schemas["RuleProblem"]): Diagnostic {
  return {
    from: offsetAt(doc, problem.line, problem.column),
    to: offsetAt(doc, problem.line, Math.max(problem.column, problem.end_column)),
    severity: problem.kind === "error" ? "error" : "warning",
    message: [problem.message, problem.hint].flatMap((text) => (text ? visible(text) : [])).join("\n"),
  };
}
