// Renders untrusted text.

import { classes } from "../lib/classes";
import { textParts, visible } from "../lib/text";

/** Shows a string left to right, with invisible characters escaped. Long text wraps unless `truncate` is set. */
export function Text({ value, mono, truncate }: { value: string; mono?: boolean; truncate?: boolean }) {
  return (
    <bdi
      dir="ltr"
      className={classes("text", mono && "mono", truncate && "truncate")}
      title={truncate ? visible(value) : undefined}
    >
      {textParts(value).map(({ text, escaped }, index) =>
        escaped ? (
          <span key={index} className="text-escape">
            {text}
          </span>
        ) : (
          text
        ),
      )}
    </bdi>
  );
}
