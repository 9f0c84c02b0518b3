// The results of looking up a file in datasets.

import type { Schemas } from "../api/client";
import { Badge, Text } from "../ui";

const MAX_SUMMARY_LENGTH = 200;

function shorten(text: string): string {
  return text.length > MAX_SUMMARY_LENGTH ? `${text.slice(0, MAX_SUMMARY_LENGTH)}…` : text;
}

export function DatasetValues({ values }: { values: Schemas["FindingDatasetValue"][] }) {
  return values.map(({ dataset, role, version, state, summary, value, reason }) => (
    <div key={`${dataset}:${role}`} className="dataset-value">
      <div className="row">
        <span className="spacer truncate">{dataset}</span>
        {state === "found" && !role && <Badge tone="accent">Listed</Badge>}
        {state === "found" && role === "good" && <Badge tone="success">Listed as known good</Badge>}
        {state === "found" && role === "bad" && <Badge tone="danger">Listed as known bad</Badge>}
        {state === "missing" && <Badge>{role ? `Not listed as known ${role}` : "Not listed"}</Badge>}
        {state === "unavailable" && <Badge tone="warning">Unavailable</Badge>}
      </div>
      {version && (
        <p className="muted small">
          Version <Text value={version} />
        </p>
      )}
      {(reason || (state === "found" && summary)) && (
        <p className="muted">
          <Text value={reason ?? shorten(summary)} />
        </p>
      )}
      {value && value !== shorten(summary) && (
        <details>
          <summary className="muted small">Whole value</summary>
          <Text value={value} mono />
        </details>
      )}
    </div>
  ));
}
