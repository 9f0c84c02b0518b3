// Shows and filters the indicators of a report.

import type { Schemas } from "../api/client";
import { classify } from "../find/value";
import { Text } from "../ui";

export type Kind = Schemas["IndicatorKind"];
type Indicator = Pick<Schemas["ReportIndicator"], "kind" | "value" | "label">;

export const KIND_NAMES: Record<Kind, string> = {
  md5: "MD5",
  sha1: "SHA-1",
  sha256: "SHA-256",
  domain: "Domain",
  ipv4: "IPv4",
  ipv6: "IPv6",
  url: "URL",
  file_name: "File name",
  yara_rule: "YARA rule",
};

export function isHash({ kind }: Indicator): boolean {
  return kind === "md5" || kind === "sha1" || kind === "sha256";
}

/** Returns the indicator's value, or the name of a rule. */
export function indicatorName({ kind, value, label }: Indicator): string {
  return kind === "yara_rule" ? label : value;
}

/** Returns whether the indicator's name or label contains `text`, ignoring case. */
export function hasText(indicator: Indicator, text: string): boolean {
  return `${indicatorName(indicator)}\n${indicator.label}`.toLowerCase().includes(classify(text).text.toLowerCase());
}

/** Shows an indicator with its label. It is never a link, because it names hostile infrastructure. */
export function IndicatorName({ indicator }: { indicator: Indicator }) {
  const { kind, value, label } = indicator;
  if (kind === "yara_rule") {
    return (
      <details className="report-rule">
        <summary>
          <Text value={label} mono />
        </summary>
        <pre>
          {value.split(/\r?\n/).map((line, index) => (
            <div key={index}>
              <Text value={line.replaceAll("\t", "    ") || " "} />
            </div>
          ))}
        </pre>
      </details>
    );
  }
  return (
    <>
      <Text value={value} mono truncate />
      {label && (
        <div className="muted small">
          <Text value={label} truncate />
        </div>
      )}
    </>
  );
}

/** Shows the sentences in which the server describes what it skipped or did not search. */
export function Notes({ notes }: { notes: string[] }) {
  if (notes.length === 0) return null;
  return (
    <div className="report-notes muted small" role="group" aria-label="Notes" tabIndex={0}>
      {notes.map((note, index) => (
        <p key={index}>
          <Text value={note} />
        </p>
      ))}
    </div>
  );
}
