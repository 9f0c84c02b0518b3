// The findings that an ID or a shortened hash names.

import { useQuery } from "@tanstack/react-query";
import { SearchX } from "lucide-react";

import { filePage } from "../files/links";
import { FilePath } from "../findings/FilePath";
import { inboxLink } from "../findings/filter";
import { RuleName } from "../findings/RuleName";
import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Card, EmptyState, Link, LinkButton, Query } from "../ui";
import { type Finding, findingById, findingsByHash } from "./resolve";

/** Requests a finding by its ID. An unknown ID makes the server search earlier results, so ask only when needed. */
export function useFindingById(id: string, run: number, enabled: boolean) {
  const { tenant } = useTenant();
  return useQuery({
    queryKey: [tenant, "lookup", "finding", id, run],
    queryFn: () => findingById(tenant, id),
    refetchOnWindowFocus: false,
    enabled,
  });
}

export function FindingCard({ finding }: { finding: Finding }) {
  return (
    <Card title="Finding" flush>
      <FindingTable findings={[finding]} />
    </Card>
  );
}

/** Lists the findings whose SHA-256 starts with `digits`. `hidesEmpty` is for digits that may be something else. */
export function ShortenedHashResults({
  digits,
  run,
  hidesEmpty,
}: {
  digits: string;
  run: number;
  hidesEmpty: boolean;
}) {
  const { tenant } = useTenant();
  const query = useQuery({
    queryKey: [tenant, "lookup", "findings", digits, run],
    queryFn: () => findingsByHash(tenant, digits),
  });
  const total = query.data?.total;
  if (hidesEmpty && !total && !query.error) return null;
  const inbox = total ? (
    <LinkButton size="small" to={inboxLink({ sha256: digits, closed: "true", gone: "true" })}>
      Show {plural(total, "finding")} in the inbox
    </LinkButton>
  ) : undefined;
  return (
    <Card title="Findings" actions={inbox} flush>
      <Query query={query}>
        {({ items }) =>
          items.length > 0 ? (
            <FindingTable findings={items} />
          ) : (
            <EmptyState icon={SearchX} title="No finding has a SHA-256 that starts like this">
              A shortened hash finds only files with findings. To look up any file, copy its whole hash with the button
              beside it.
            </EmptyState>
          )
        }
      </Query>
    </Card>
  );
}

function FindingTable({ findings }: { findings: Finding[] }) {
  return (
    <table className="table find-findings" aria-label="Findings">
      <thead>
        <tr>
          <th>Finding</th>
          <th>File</th>
        </tr>
      </thead>
      <tbody>
        {findings.map((finding, index) => (
          <tr key={index}>
            <td>
              <Link to={inboxLink({ finding: finding.id })}>
                <RuleName finding={finding} />
              </Link>
            </td>
            <td>
              <Link className="file-link" to={filePage((finding.member ?? finding).sha256)}>
                <FilePath finding={finding} />
              </Link>
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
