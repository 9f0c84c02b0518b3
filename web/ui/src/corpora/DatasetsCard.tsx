// Shows the versions of a corpus's datasets, their problems, and what their last change did.

import type { Schemas } from "../api/client";
import { Badge, Card, Notice, Table, Text, Time } from "../ui";
import type { Corpus } from "./queries";

const ROLES = {
  good: { tone: "success", label: "Known good" },
  bad: { tone: "danger", label: "Known bad" },
} as const;

export function DatasetsCard({ corpus }: { corpus: Corpus }) {
  const { datasets, last_change, unset_variables } = corpus.dataset_status;
  // The attention card shows key losses.
  const warnings = [...datasets.filter(({ key_loss }) => !key_loss), ...unset_variables].flatMap(
    ({ warning }) => warning ?? [],
  );
  if (datasets.length + warnings.length === 0) return null;
  return (
    <Card title="Datasets" flush>
      {datasets.length > 0 && (
        <Table aria-label="Datasets">
          <thead>
            <tr>
              <th>Dataset</th>
              <th>Role</th>
              <th>Version in use</th>
              <th>Since</th>
              <th>Last seen</th>
            </tr>
          </thead>
          <tbody>
            {datasets.map((dataset) => (
              <DatasetRow key={dataset.name} dataset={dataset} />
            ))}
          </tbody>
        </Table>
      )}
      {(last_change !== null || warnings.length > 0) && (
        <div className="card-body stack">
          {last_change && (
            <p>
              <strong>Last change</strong> <Time value={last_change.changed_at} />, <Text value={last_change.summary} />
            </p>
          )}
          {warnings.map((warning) => (
            <Notice key={warning} tone="warning">
              <Text value={warning} />
            </Notice>
          ))}
        </div>
      )}
    </Card>
  );
}

function DatasetRow({ dataset }: { dataset: Schemas["DatasetInUse"] }) {
  const { name, role, version, in_use_since, served_versions, last_seen_at, unversioned, key_loss } = dataset;
  const others = served_versions.filter((served) => served !== version);
  return (
    <tr>
      <th scope="row">{name}</th>
      <td>{role ? <Badge tone={ROLES[role].tone}>{ROLES[role].label}</Badge> : "Values"}</td>
      <td>
        {version ? <Text value={version} mono /> : unversioned ? "None" : "None yet"}
        {others.length > 0 && (
          <div className="muted small">
            Workers see <Text value={others.join(", ")} mono /> {key_loss && <Badge tone="warning">Key loss</Badge>}
          </div>
        )}
      </td>
      <td>
        <Time value={version && in_use_since} />
      </td>
      <td>{served_versions.length > 0 ? "Now" : <Time value={last_seen_at} />}</td>
    </tr>
  );
}
