// Lists the filters in effect, each with a button that removes it.

import { X } from "lucide-react";

import { formatSecond } from "../lib/format";
import { visible } from "../lib/text";
import { useUrlParams } from "../lib/url";
import { Button, Text } from "../ui";
import { FACETS, NO_FILTER, toggled } from "./filter";
import { ruleTitle } from "./RuleName";
import { isState, STATES } from "./TriageState";

const LABELS = {
  ...FACETS,
  min_severity: "Severity at least",
  since: "From",
  until: "Until",
  sha256: "SHA-256",
  file_sha256: "File",
  path: "Path",
  note: "Note",
  text: "Path or note",
  gone: "Files that are gone",
  closed: "Closed and suppressed",
  suppressed: "Suppressed",
  assignee: "Assignee",
  unassigned: "Assignee",
  no_host: "Host",
};

function describe(name: string, value: string, indicators?: Record<string, string>): string {
  if (name === "rule") return ruleTitle(value, indicators);
  if (name === "state" && isState(value)) return STATES[value].label;
  if (name === "gone" || name === "closed") return value === "true" ? "included" : "hidden";
  if (name === "suppressed") return value === "true" ? "only" : "hidden";
  if (name === "unassigned") return value === "true" ? "nobody" : "anybody";
  if (name === "no_host") return value === "true" ? "none" : "any";
  const isTime = (name === "since" || name === "until") && !Number.isNaN(Date.parse(value));
  return isTime ? formatSecond(new Date(value)) : value;
}

export function ActiveFilters({ indicators }: { indicators?: Record<string, string> }) {
  const [params, update] = useUrlParams();
  const filters = Object.entries(LABELS).flatMap(([name, label]) =>
    [...new Set(params.getAll(name))].map((value) => ({ name, label, value, text: describe(name, value, indicators) })),
  );
  if (filters.length === 0) return null;
  return (
    <div className="findings-chips row wrap" role="group" aria-label="Active filters">
      {filters.map(({ name, label, value, text }) => (
        <button
          key={`${name} ${value}`}
          type="button"
          className="findings-chip"
          aria-label={`Remove filter ${label} ${visible(text)}`}
          onClick={() => update({ [name]: toggled(params.getAll(name), value) })}
        >
          <span className="muted">{label}</span> <Text value={text} truncate />
          <X />
        </button>
      ))}
      <Button variant="ghost" size="small" onClick={() => update(NO_FILTER)}>
        Clear
      </Button>
    </div>
  );
}
