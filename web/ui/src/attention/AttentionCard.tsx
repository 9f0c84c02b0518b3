// Lists the problems that need a person, each with a link to the page that resolves it.

import "./attention.css";

import { useQuery } from "@tanstack/react-query";

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { AcknowledgeButton } from "../rules/AcknowledgeButton";
import { useTenant } from "../session/tenant";
import { Badge, Card, describe, Link, Notice, Table, type Tone } from "../ui";
import { attentionQuery } from "./queries";

type Item = Schemas["AttentionItem"];

const destinationPage = ({ name }: Item) => `/alerts/${name}`;
const feedPage = ({ name }: Item) => `/feeds/${name}`;

const KINDS: Record<Item["kind"], { label: string; tone: Tone; page?: (item: Item) => string }> = {
  held_tenant: { label: "Tenant on hold", tone: "warning" },
  expiring_certificate: { label: "Expiring certificate", tone: "danger" },
  failing_job: { label: "Failing job", tone: "danger" },
  stalled_work: { label: "Stalled work", tone: "danger", page: ({ name }) => `/hunts?corpus=${name}` },
  short_lived_workers: { label: "Short-lived workers", tone: "danger", page: ({ name }) => `/hunts?corpus=${name}` },
  gate_holding: { label: "Held files", tone: "danger", page: ({ name }) => `/hunts?corpus=${name}` },
  missing_dataset: { label: "Missing dataset", tone: "danger", page: ({ name }) => `/hunts?corpus=${name}` },
  failing_destination: { label: "Failing destination", tone: "danger", page: destinationPage },
  lost_findings: {
    label: "Lost findings",
    tone: "warning",
    page: ({ name, version }) => `/rules/${name}?tab=versions&version=${version}`,
  },
  held_feed: { label: "Held update", tone: "warning", page: feedPage },
  held_rules: { label: "Held rules", tone: "warning", page: ({ name, corpus }) => `/hunts/${name}/${corpus}` },
  failing_feed: { label: "Failing feed", tone: "danger", page: feedPage },
  broken_rules: { label: "Broken rules", tone: "warning", page: feedPage },
  destination_approval: { label: "Needs approval", tone: "accent", page: destinationPage },
  feed_approval: { label: "Needs approval", tone: "accent", page: feedPage },
  failed_listing: { label: "Failed listing", tone: "danger", page: ({ name }) => `/hunts?corpus=${name}` },
  destination_warning: { label: "Destination warning", tone: "warning", page: destinationPage },
  unscanned_files: {
    label: "Unscanned files",
    tone: "warning",
    page: ({ name, corpus }) => `/hunts/${name}/${corpus}`,
  },
};

/** Renders nothing only while loading, and if every check was made and found no problem. */
export function AttentionCard() {
  const { data, error } = useQuery(attentionQuery(useTenant().tenant));
  const failures = [...(error ? [error] : []), ...(data?.errors ?? [])].map(describe);
  return (
    <>
      {failures.length > 0 && (
        <Notice tone="warning" title="Failed to check for everything that needs attention">
          {[...new Set(failures)].map((failure) => (
            <p key={failure}>{failure}</p>
          ))}
        </Notice>
      )}
      {data && data.items.length > 0 && (
        <Card title="Needs attention" flush>
          <Table className="table-links attention-table" aria-label="Needs attention">
            <tbody>
              {data.items.map((item, index) => (
                <Row key={`${index} ${item.name} ${item.version}`} item={item} />
              ))}
            </tbody>
          </Table>
        </Card>
      )}
    </>
  );
}

function Row({ item }: { item: Item }) {
  const { label, tone, page } = KINDS[item.kind];
  const pending = item.kind === "unscanned_files" || item.kind === "lost_findings" ? 0 : (item.count ?? 0);
  return (
    <tr>
      <th scope="row">
        <Badge tone={tone}>{label}</Badge>
      </th>
      <td className="fill">
        {page ? (
          <Link className="row-link" to={page(item)}>
            {describe(item.message)}
          </Link>
        ) : (
          <a className="row-link" href="#cluster">
            {describe(item.message)}
          </a>
        )}
      </td>
      <td className="num">
        {pending > 0 && <span className="muted">{plural(pending, "pending alert")}</span>}
        {item.version !== undefined && (
          <AcknowledgeButton ruleset={item.name} version={item.version} lost={item.count ?? 0} />
        )}
      </td>
    </tr>
  );
}
