// Lists audit records.

import "./audit.css";

import { useState } from "react";

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { visible } from "../lib/text";
import { Badge, Hash, Table, Text, Time } from "../ui";
import { CALLS } from "./calls";

const MAX_CHANGE_CHARS = 300;

/** With `brief`, each record takes one line and has a relative time. */
export function AuditTable({ records, brief }: { records: Schemas["AuditRecord"][]; brief?: boolean }) {
  return (
    <Table className={brief ? "audit-table audit-brief" : "audit-table"} aria-label="Audit records">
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
                <Change text={refused ?? change ?? ""} brief={brief} />
              </span>
            </td>
            {!brief && <td className="muted">{digest && <Hash value={digest} />}</td>}
          </tr>
        ))}
      </tbody>
    </Table>
  );
}

/** Shows the start of a long description, such as the IDs of a bulk triage, and the rest on request. */
function Change({ text, brief }: { text: string; brief?: boolean }) {
  const [expanded, setExpanded] = useState(false);
  if (text.length <= MAX_CHANGE_CHARS) return <Text value={text} />;
  return (
    <>
      <Text value={expanded ? text : `${text.slice(0, MAX_CHANGE_CHARS)}…`} />{" "}
      {!brief && (
        <button type="button" className="link" onClick={() => setExpanded(!expanded)}>
          {expanded ? "Show less" : "Show all"}
        </button>
      )}
    </>
  );
}
