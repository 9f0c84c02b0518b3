// Lists rule overrides, and opens the dialog that changes one.

import { useQuery } from "@tanstack/react-query";
import { Pencil, SlidersHorizontal } from "lucide-react";
import { useState } from "react";

import { useTenant } from "../session/tenant";
import { Badge, EmptyState, IconButton, Link, LinkButton, Query, Severity, Text, Time } from "../ui";
import { ruleLink } from "./links";
import { OverrideDialog } from "./OverrideDialog";
import { type Override, overridesQuery } from "./overrides";

/** The ruleset page's tab. */
export function RulesetOverrides({ ruleset }: { ruleset: string }) {
  const query = useQuery(overridesQuery(useTenant().tenant, ruleset));
  const search = <LinkButton to="/rules">Search the rules</LinkButton>;
  return (
    <Query query={query}>
      {(overrides) =>
        overrides.length > 0 ? (
          <div className="table-scroll">
            <OverrideTable ruleset={ruleset} overrides={overrides} />
          </div>
        ) : (
          <EmptyState icon={SlidersHorizontal} title="No overrides" action={search}>
            An override disables a rule or replaces its severity, and survives new versions. Add one on the rule's page.
          </EmptyState>
        )
      }
    </Query>
  );
}

export function OverrideTable({ ruleset, overrides }: { ruleset: string; overrides: Override[] }) {
  const [editing, setEditing] = useState<Override>();
  return (
    <>
      <OverrideRows ruleset={ruleset} overrides={overrides} onEdit={setEditing} />
      {editing && (
        <OverrideDialog
          ruleset={ruleset}
          rule={editing.rule}
          namespace={editing.namespace ?? undefined}
          onClose={() => setEditing(undefined)}
        />
      )}
    </>
  );
}

interface OverrideRowsProps {
  ruleset: string;
  overrides: Override[];
  onEdit: (override: Override) => void;
}

function OverrideRows({ ruleset, overrides, onEdit }: OverrideRowsProps) {
  const editable = useTenant().can("Policy/SetOverrides");
  return (
    <table className="table rules-overrides" aria-label="Overrides">
      <thead>
        <tr>
          <th>Rule</th>
          <th>Effect</th>
          <th className="rules-wrap">Reason</th>
          <th>Changed by</th>
          <th className="num">Changed</th>
          <th>
            <span className="sr-only">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>
        {overrides.map((override) => (
          <tr key={`${override.rule} ${override.namespace ?? ""}`}>
            <th scope="row">
              <RuleCell ruleset={ruleset} override={override} />
            </th>
            <td>
              <div className="row">
                <OverrideEffect override={override} />
              </div>
            </td>
            <td className="rules-wrap">
              <Text value={override.reason.replace(/\s+/g, " ")} />
            </td>
            <td className="muted">
              <Text value={override.user} truncate />
            </td>
            <td className="num muted">
              <Time value={override.at} />
            </td>
            <td className="num">
              {override.managed && <Badge>Set in YaraRuleset</Badge>}
              {!override.managed && editable && (
                <IconButton
                  icon={Pencil}
                  label={`Change the override of ${override.rule}`}
                  onClick={() => onEdit(override)}
                />
              )}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function RuleCell({ ruleset, override: { rule, namespace, rule_exists } }: { ruleset: string; override: Override }) {
  return (
    <>
      <div className="row">
        <Link className="rules-label truncate" title={rule} to={ruleLink(ruleset, rule)}>
          {rule}
        </Link>
        {rule_exists === false && <Badge tone="warning">Not in the current version</Badge>}
      </div>
      {namespace && (
        <div className="muted small">
          <Text value={`Only in ${namespace}`} truncate />
        </div>
      )}
    </>
  );
}

export function OverrideEffect({ override }: { override: Override | undefined }) {
  return (
    <>
      {override?.disabled && <Badge tone="warning">Disabled</Badge>}
      {override?.severity && <Severity level={override.severity} />}
    </>
  );
}
