// The panel of filters, with the number of findings for each value.

import { type ReactNode, useId, useState } from "react";

import type { Schemas } from "../api/client";
import { formatCompact } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Loading, Severity, severityRank, ShowMore, Text } from "../ui";
import { AssigneeOptions } from "./AssigneeOptions";
import { FACET_NAMES, type FacetName, FACETS, facetChanges, facetValues, parseFilter, toggled } from "./filter";
import { useFacetValues } from "./queries";
import { ruleTitle } from "./RuleName";
import { isState, STATE_NAMES, TriageState } from "./TriageState";

const COLLAPSED_VALUES = 5;

export function Facets({ facets, loading }: { facets: Schemas["FindingFacets"] | undefined; loading: boolean }) {
  return (
    <section className="facets" aria-label="Filters">
      {loading && <Loading />}
      {facets && FACET_NAMES.map((name) => <Facet key={name} name={name} facets={facets} />)}
      {facets && <Assignees />}
      <div className="muted">
        <Flag name="suppressed" label="Only suppressed" />
        <Flag name="gone" label="Include files that are gone" />
      </div>
    </section>
  );
}

/** A checkbox for a URL parameter that is either `true` or absent. */
function Flag({ name, label }: { name: string; label: string }) {
  const [params, update] = useUrlParams();
  const checked = params.get(name) === "true";
  return (
    <label className="facet-value">
      <input type="checkbox" checked={checked} onChange={() => update({ [name]: checked ? null : "true" })} />
      {label}
    </label>
  );
}

function Assignees() {
  const { user } = useTenant();
  const [params, update] = useUrlParams();
  const selected = params.getAll("assignee");
  const options = useId();
  return (
    <fieldset className="facet">
      <legend>Assignee</legend>
      {[...new Set([user, ...selected])].map((name) => (
        <label key={name} className="facet-value">
          <input
            type="checkbox"
            checked={selected.includes(name)}
            onChange={() => update({ assignee: toggled(selected, name) })}
          />
          {name === user ? "Assigned to me" : <Text value={name} truncate />}
        </label>
      ))}
      <Flag name="unassigned" label="Unassigned" />
      <ValueInput
        label="Filter by assignee"
        placeholder="Another user"
        list={options}
        onAdd={(name) => update({ assignee: [...new Set([...selected, name])] })}
      />
      <AssigneeOptions id={options} />
    </fieldset>
  );
}

function Facet({ name, facets }: { name: FacetName; facets: Schemas["FindingFacets"] }) {
  const [params, update] = useUrlParams();
  const list = useFacetValues(parseFilter(params), name, facets[name]);
  const indicators = Object.assign({}, facets.indicators, ...(list.pages ?? []).map((page) => page.indicators));
  const [expanded, setExpanded] = useState(false);
  const selected = facetValues(params, name);
  const counts = new Map(list.items.map(({ value, count }) => [value, count]));
  const values = ordered(name, [...new Set([...counts.keys(), ...selected])]);
  const shown = values.filter((value, index) => expanded || index < COLLAPSED_VALUES || selected.includes(value));
  if (values.length === 0) return null;

  return (
    <fieldset className="facet">
      <legend>{FACETS[name]}</legend>
      {name === "rule" && expanded && (
        <ValueInput
          label="Rule name or pattern"
          placeholder="Name or pattern*"
          onAdd={(rule) => update({ rule: toggled(selected, rule) })}
        />
      )}
      {name === "host" && expanded && (
        <ValueInput
          label="Filter by host"
          placeholder="Another host"
          onAdd={(host) => update(facetChanges(name, [...new Set([...selected, host])]))}
        />
      )}
      {shown.map((value) => (
        <label key={value} className="facet-value">
          <input
            type="checkbox"
            checked={selected.includes(value)}
            onChange={() => update(facetChanges(name, toggled(selected, value)))}
          />
          {facetLabel(name, name === "rule" ? ruleTitle(value, indicators) : value)}
          <span className="facet-count num">
            {/* A pattern, or a value outside the most frequent ones, has no count. */}
            {counts.has(value) || name === "state" ? formatCompact(counts.get(value) ?? 0) : ""}
          </span>
        </label>
      ))}
      {expanded && <ShowMore list={list} noun="values" />}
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
  if (name === "host" && !value) return <span className="muted">No host</span>;
  return name === "severity" ? <Severity level={value} /> : <Text value={value} truncate />;
}

interface ValueInputProps {
  label: string;
  placeholder: string;
  /** The ID of a list of suggestions. */
  list?: string;
  onAdd: (value: string) => void;
}

/** An input for a value that the panel does not list. Enter adds it to the filter. */
function ValueInput({ label, placeholder, list, onAdd }: ValueInputProps) {
  return (
    <input
      className="facet-pattern"
      aria-label={label}
      placeholder={placeholder}
      list={list}
      spellCheck={false}
      onKeyDown={({ key, currentTarget: input }) => {
        if (key !== "Enter" || !input.value.trim()) return;
        onAdd(input.value.trim());
        input.value = "";
      }}
    />
  );
}
