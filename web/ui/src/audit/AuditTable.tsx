// Lists audit records.

import "./audit.css";

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { visible } from "../lib/text";
import { Badge, Hash, Text, Time } from "../ui";
import { CALLS } from "./calls";

/** With `brief`, each record takes one line and has a relative time. */
export function AuditTable({ records, brief }: { records: Schemas["AuditRecord"][]; brief?: boolean }) {
  return (
    <table className={brief ? "table audit-table audit-brief" : "table audit-table"} aria-label="Audit records">
      <thead>
        <tr>
          <th className="audit-time">Time</th>
          <th className="audit-user">User</th>
          <th className="audit-action">Action</th>
          <th>Details</th>
          {!brief && <th className="audit-digest">SHA-256</th>}
        </tr>
      </thead>
      <tbody>
        {records.map(({ id, time, user, caller, call, object, change, digest, refused, folded, gap }) => (
          <tr key={id}>
            <td className="muted">
              <Time value={time} exact={!brief} />
            </td>
            <td title={visible(caller)}>
              <Text value={user} />
            </td>
            <td title={visible(call)}>
              {gap ? <Badge tone="warning">Records are missing</Badge> : <Text value={CALLS.get(call) ?? call} />}
            </td>
            <td className="audit-details">
              {refused && <Badge tone="danger">{folded > 0 ? `${plural(folded, "call")} refused` : "Refused"}</Badge>}
              {object && <Text value={object} />}{" "}
              <span className="muted">
                <Text value={refused ?? change ?? ""} />
              </span>
            </td>
            {!brief && <td className="muted">{digest && <Hash value={digest} />}</td>}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
