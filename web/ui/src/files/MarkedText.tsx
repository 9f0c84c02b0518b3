// Shows decoded text from a file, with its matches highlighted.

import { classes } from "../lib/classes";
import { Text } from "../ui";
import type { TextRun } from "./decode";

interface MarkedTextProps {
  runs: TextRun[];
  /** Whether the file has more before this text. */
  isCutBefore?: boolean;
  isCutAfter?: boolean;
}

export function MarkedText({ runs, isCutBefore, isCutAfter }: MarkedTextProps) {
  return (
    <pre className={classes("dump-text", isCutBefore && "dump-cut-before", isCutAfter && "dump-cut-after")}>
      {runs.map(({ offset, matched, text }) =>
        matched ? (
          <mark key={offset} data-offset={offset}>
            <Text value={text} multiline />
          </mark>
        ) : (
          <Text key={offset} value={text} multiline />
        ),
      )}
    </pre>
  );
}
