// Shows the hosts that patterns derive from a location, and the paths that they do not match.

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { Text } from "../ui";

export function HostPreview({ preview: { hosts, unmatched, truncated } }: { preview: Schemas["HostPreview"] }) {
  return (
    <div className="host-preview small" role="group" aria-label="Preview" tabIndex={0}>
      <p role="status">
        Found {plural(hosts.length, "host")}
        {unmatched.length > 0 && ", and paths that match no pattern"}.
        {truncated && " Only a part of the location was listed."}
      </p>
      <ul className="host-preview-list">
        {hosts.map(({ name, example }) => (
          <li key={name}>
            <strong>
              <Text value={name} />
            </strong>{" "}
            <Text value={example} truncate />
          </li>
        ))}
        {unmatched.map((path, index) => (
          <li key={index} className="muted">
            <span>No host</span> <Text value={path} />
          </li>
        ))}
      </ul>
    </div>
  );
}
