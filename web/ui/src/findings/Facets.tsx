// The panel of filters, with the number of findings for each value.

import { type ReactNode, useState } from "react";

import type { Schemas } from "../api/client";
import { formatCompact, formatCount } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { Loading, Severity, severityRank, Text } from "../ui";
import { FACET_NAMES, type FacetName, FACETS, toggled } from "./filter";
import { isState, STATE_NAMES, TriageState } from "./TriageState";

const COLLAPSED_VALUES = 5;

export function Facets({ facets, loading }: { facets: Schemas["FindingFacets"] | undefined; loading: boolean }) {
  const [params, update] = useUrlParams();
  const gone = params.get("gone") === "true";
  return (
    <section className="facets" aria-label="Filters">
      {loading && <Loading />}
      {facets && FACET_NAMES.map((name) => <Facet key={name} name={name} facet={facets[name]} />)}
      <label className="facet-value muted">
        <input type="checkbox" checked={gone} onChange={() => update({ gone: gone ? null : "true" })} />
        Include deleted files
      </label>
    </section>
  );
}

function Facet({ name, facet }: { name: FacetName; facet: Schemas["Facet"] }) {
  const [params, update] = useUrlParams();
  const [expanded, setExpanded] = useState(false);
  const selected = params.getAll(name);
  const counts = new Map(facet.values.map(({ value, count }) => [value, count]));
  const values = ordered(name, [...new Set([...counts.keys(), ...selected])]);
  const shown = values.filter((value, index) => expanded || index < COLLAPSED_VALUES || selected.includes(value));
  const unlisted = facet.distinct - facet.values.length;
  if (values.length === 0) return null;

  return (
    <fieldset className="facet">
      <legend>{FACETS[name]}</legend>
      {name === "rule" && expanded && <RulePattern onAdd={(rule) => update({ rule: toggled(selected, rule) })} />}
      {shown.map((value) => (
        <label key={value} className="facet-value">
          <input
            type="checkbox"
            checked={selected.includes(value)}
            onChange={() => update({ [name]: toggled(selected, value) })}
          />
          {facetLabel(name, value)}
          <span className="facet-count num">
            {/* A pattern, or a value outside the most frequent ones, has no count. */}
            {counts.has(value) || name === "state" ? formatCompact(counts.get(value) ?? 0) : ""}
          </span>
        </label>
      ))}
      {expanded && unlisted > 0 && <p className="facet-more">{formatCount(unlisted)} rarer values are not listed.</p>}
      {(expanded || shown.length < values.length) && (
        <button type="button" className="facet-more" onClick={() => setExpanded(!expanded)}>
          {expanded ? "Show fewer" : `Show ${values.length - shown.length} more`}
        </button>
      )}
    </fieldset>
  );
}

/** Puts states and severities in their natural order. Other values stay ordered by count. */
function ordered(name: FacetName, values: string[]): string[] {
  if (name === "state") return STATE_NAMES;
  return name === "severity" ? values.toSorted((a, b) => severityRank(b) - severityRank(a)) : values;
}

function facetLabel(name: FacetName, value: string): ReactNode {
  if (name === "state" && isState(value)) return <TriageState state={value} />;
  return name === "severity" ? <Severity level={value} /> : <Text value={value} truncate />;
}

function RulePattern({ onAdd }: { onAdd: (pattern: string) => void }) {
  return (
    <input
      className="facet-pattern"
      aria-label="Rule name or pattern"
      placeholder="Name or pattern*"
      spellCheck={false}
      onKeyDown={({ key, currentTarget: input }) => {
        if (key !== "Enter" || !input.value.trim()) return;
        onAdd(input.value.trim());
        input.value = "";
      }}
    />
  );
}
