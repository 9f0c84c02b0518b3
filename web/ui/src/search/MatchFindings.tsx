// Shows the findings in the files that a search found.

import type { Schemas } from "../api/client";
import { Coverage } from "../findings/Coverage";
import { formatCount } from "../lib/format";
import { Badge, Link, Severity, severityRank, Text } from "../ui";

const RULES_PER_ROW = 3;

/** Returns a sort key that is highest for a severe finding, and lowest if there is none that counts. */
export function urgency({ findings }: Schemas["SearchMatch"]): number {
  const worst = findings?.items.find(({ suppressed }) => !suppressed);
  return worst ? severityRank(worst.severity_level) : -2;
}

export function MatchFindings({ findings: { items, total } }: { findings: Schemas["MatchFindings"] }) {
  if (total === 0) return <span className="muted">None</span>;
  return (
    <div className="related-findings">
      {items.slice(0, RULES_PER_ROW).map(({ id, rule, indicator, severity_level, suppressed }) => (
        <div key={id} className="row">
          <Severity level={severity_level} />
          <Link className="file-link" to={`/findings?finding=${id}`}>
            <Text value={indicator ?? rule} truncate />
          </Link>
          {suppressed && <Badge>Suppressed</Badge>}
        </div>
      ))}
      {total > RULES_PER_ROW && <span className="muted small">and {formatCount(total - RULES_PER_ROW)} more</span>}
    </div>
  );
}

/** Warns if findings may be missing from any page. */
export function FindingsCoverage({ pages }: { pages: Schemas["RelatedPage"][] | undefined }) {
  const coverage = pages?.map((page) => page.findings_coverage).findLast(({ warnings }) => warnings.length > 0);
  return coverage && <Coverage coverage={{ ...coverage, pending: 0 }} />;
}
