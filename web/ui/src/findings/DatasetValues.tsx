// The results of looking up a file in datasets.

import type { Schemas } from "../api/client";
import { Badge, Text } from "../ui";

const MAX_SUMMARY_LENGTH = 200;

function shorten(text: string): string {
  return text.length > MAX_SUMMARY_LENGTH ? `${text.slice(0, MAX_SUMMARY_LENGTH)}…` : text;
}

export function DatasetValues({ values }: { values: Schemas["FindingDatasetValue"][] }) {
  return values.map(({ dataset, version, state, summary, value, reason }) => (
    <div key={dataset} className="dataset-value">
      <div className="row">
        <span className="spacer truncate">{dataset}</span>
        {state === "found" && <Badge tone="accent">Listed</Badge>}
        {state === "missing" && <Badge>Not listed</Badge>}
        {state === "unavailable" && <Badge tone="warning">Unavailable</Badge>}
      </div>
      {version && (
        <p className="muted small">
          Version <Text value={version} />
        </p>
      )}
      {state !== "missing" && (summary || reason) && (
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
