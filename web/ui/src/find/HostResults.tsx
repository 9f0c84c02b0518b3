// The hosts whose name contains a text.

import { HostLink } from "../hosts/HostLink";
import { useHosts } from "../hosts/queries";
import { formatCount } from "../lib/format";
import { joinUrl, withParams } from "../lib/url";
import { Card, ErrorState, LinkButton } from "../ui";

const MAX_HOSTS = 10;

/** Few texts are names of hosts, so the card is left out if none matches. */
export function HostResults({ text }: { text: string }) {
  const { first, items, query } = useHosts(text);
  if (items.length === 0 && !query.error) return null;
  const all = first && first.total > MAX_HOSTS && (
    <LinkButton size="small" to={joinUrl("/hosts", withParams("", { q: text }))}>
      Show all {formatCount(first.total)}
    </LinkButton>
  );
  return (
    <Card title="Hosts" actions={all}>
      {items.length === 0 && <ErrorState error={query.error} onRetry={query.refetch} />}
      <div className="row wrap">
        {items.slice(0, MAX_HOSTS).map(({ name }) => (
          <HostLink key={name} host={name} />
        ))}
      </div>
    </Card>
  );
}
