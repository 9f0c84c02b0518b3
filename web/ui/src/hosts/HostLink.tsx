// Links to the page of a host.

import "./hosts.css";

import { joinUrl, withParams } from "../lib/url";
import { Link, Text } from "../ui";

/** Returns the page of a host. The name is in the query, because it can have characters that a route would decode. */
export function hostPage(host: string): string {
  return joinUrl("/host", withParams("", { name: host }));
}

export function HostLink({ host }: { host: string | null | undefined }) {
  if (!host) return <span className="muted">–</span>;
  return (
    <Link className="host-link" to={hostPage(host)}>
      <Text value={host} truncate />
    </Link>
  );
}
