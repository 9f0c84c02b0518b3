// Renders untrusted text.

import { classes } from "../lib/classes";
import { textParts, visible } from "../lib/text";

interface TextProps {
  value: string;
  mono?: boolean;
  truncate?: boolean;
  /** Keeps line feeds and tabs, for preformatted text. */
  multiline?: boolean;
}

/** Shows a string left to right, with invisible characters escaped. Long text wraps unless `truncate` is set. */
export function Text({ value, mono, truncate, multiline }: TextProps) {
  return (
    <bdi
      dir="ltr"
      className={classes("text", mono && "mono", truncate && "truncate")}
      title={truncate ? visible(value) : undefined}
    >
      {textParts(value).map(({ text, escaped }, index) => {
        if (!escaped) return text;
        if (multiline && text === "\\n") return <br key={index} />;
        if (multiline && text === "\\t") return "\t";
        return (
          <span key={index} className="text-escape">
            {text}
          </span>
        );
      })}
    </bdi>
  );
}
