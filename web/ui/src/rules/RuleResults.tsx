// Lists the rules that contain a text, for the page that finds anything.

import "./rules.css";

import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { describe, Notice, Query, ShowMore, Text } from "../ui";
import { keyOf, type Rule, type RuleList, useRules } from "./catalog/list";
import { RuleSummary } from "./catalog/RuleSummary";

/** The server's limit. */
const MAX_TEXT_BYTES = 4096;

/** Searches the rules, if the user may. Returns undefined if the text is too long. */
export function useRuleResults(text: string): RuleList | undefined {
  const { can } = useTenant();
  const q = text.trim();
  const fits = new TextEncoder().encode(q).length <= MAX_TEXT_BYTES;
  const list = useRules({ q }, fits && can("Scan/ReadRuleset"));
  return fits ? list : undefined;
}

export function RuleResults({ list }: { list: RuleList | undefined }) {
  const { can } = useTenant();
  if (!can("Scan/ReadRuleset")) return <p className="card-body muted">Searching rules requires the analyst role.</p>;
  if (!list) return <p className="card-body muted">This text is too long for a search of rules.</p>;
  return (
    <Query query={{ data: list.first, error: list.query.error, refetch: list.query.refetch }}>
      {({ searched, warnings }) => (
        <div aria-busy={list.query.isPlaceholderData}>
          <div className="rules-notices">
            {warnings.map((warning) => (
              <Notice key={warning} tone="warning">
                {describe(warning)}
              </Notice>
            ))}
          </div>
          {list.items.length > 0 ? (
            <ResultTable rules={list.items} />
          ) : (
            <p className="card-body muted">No deployed rule contains this text, among {plural(searched, "rule")}.</p>
          )}
          <ShowMore list={list} noun="rules" />
        </div>
      )}
    </Query>
  );
}

function ResultTable({ rules }: { rules: Rule[] }) {
  return (
    <table className="table table-links rules-results" aria-label="Matching rules">
      <thead>
        <tr>
          <th>Rule</th>
          <th>Ruleset</th>
          <th>File</th>
        </tr>
      </thead>
      <tbody>
        {rules.map((rule) => (
          <tr key={keyOf(rule)}>
            <td>
              <RuleSummary rule={rule} />
            </td>
            <td className="muted truncate">{rule.ruleset}</td>
            <td className="muted">
              <Text value={`${rule.file}:${rule.line}`} truncate />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
