// Names a rule in a list, and shows where a search matched it.

import "./catalog.css";

import type { Schemas } from "../../api/client";
import { Badge, Link, Text } from "../../ui";
import { ruleLink } from "../links";
import type { Rule } from "./list";

type Match = Schemas["RuleSearchMatch"];

export function RuleSummary({ rule }: { rule: Rule }) {
  const { ruleset, name, description } = rule;
  const elsewhere = rule.matches.filter(({ field }) => field !== "name");
  const inName = rule.matches.find(({ field }) => field === "name");
  const start = inName ? name.indexOf(inName.text) : -1;
  return (
    <>
      <div className="row">
        <Link className="row-link truncate" title={name} to={ruleLink(ruleset, name)}>
          {inName && start >= 0 ? (
            <>
              {name.slice(0, start)}
              <mark>{inName.text}</mark>
              {name.slice(start + inName.text.length)}
            </>
          ) : (
            name
          )}
        </Link>
        {rule.private && <Badge>Private</Badge>}
        {rule.disabled && <Badge tone="warning">Disabled</Badge>}
      </div>
      {elsewhere.map((match, index) => (
        <Excerpt key={index} match={match} />
      ))}
      {elsewhere.length === 0 && description && (
        <div className="catalog-detail muted small">
          <Text value={description} truncate />
        </div>
      )}
    </>
  );
}

function Excerpt({ match: { field, label, before, text, after } }: { match: Match }) {
  return (
    <div className="catalog-detail muted small">
      <span className="catalog-field mono">{label ?? field}</span> <Text value={before} />
      <mark>
        <Text value={text} />
      </mark>
      <Text value={after} />
    </div>
  );
}
