// The results of looking up a file in datasets.

import type { Schemas } from "../api/client";
import { Badge, Text } from "../ui";

export function DatasetValues({ values }: { values: Schemas["FindingDatasetValue"][] }) {
  return values.map(({ dataset, version, state, summary, value, reason }) => (
    <div key={dataset} className="dataset-value">
      <div className="row">
        <span className="spacer truncate" title={version && `Version ${version}`}>
          {dataset}
        </span>
        {state === "found" && <Badge tone="accent">Listed</Badge>}
        {state === "missing" && <Badge>Not listed</Badge>}
        {state === "unavailable" && <Badge tone="warning">Lookup failed</Badge>}
      </div>
      {(summary || reason) && (
        <p className="muted">
          <Text value={reason ?? summary} />
        </p>
      )}
      {value && value !== summary && (
        <details>
          <summary className="muted small">Whole value</summary>
          <Text value={value} mono />
        </details>
      )}
    </div>
  ));
}
