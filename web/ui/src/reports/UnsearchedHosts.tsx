// Lists the hosts with files that a report could not search, or searched only in part.

import { CorpusLink } from "../corpora/CorpusLink";
import { useSteps } from "../find/steps";
import { FilePath } from "../findings/FilePath";
import { HostLink } from "../hosts/HostLink";
import { describeCauses } from "../hunts/outcomes";
import { formatBytes, plural } from "../lib/format";
import { Card, Table } from "../ui";
import { Fold } from "./grades";
import type { Answer } from "./queries";

type Hosts = Answer["unsearched_hosts"];

const FIRST_HOSTS = 10;
const UNOPENED = "Hosts with unsearched files";
const PARTLY = "Hosts that were partly searched";

/** Counts each host once, even if it has files in several corpora. */
export function countHosts(hosts: Hosts): number {
  return new Set(hosts.map(({ host, path }) => host || path)).size;
}

export function UnsearchedHosts({ answer: { unsearched_hosts, unnamed_files, skipped } }: { answer: Answer }) {
  const unopened = unsearched_hosts.filter(({ partly }) => !partly);
  const partial = unsearched_hosts.filter(({ partly }) => partly);
  return (
    <>
      {unopened.length > 0 && (
        <Card
          title={UNOPENED}
          actions={<span className="muted num">{plural(countHosts(unopened), "host")}</span>}
          flush
        >
          <HostTable label={UNOPENED} hosts={unopened} />
        </Card>
      )}
      {partial.length > 0 && (
        <Fold title={PARTLY} count={countHosts(partial)}>
          <div className="card card-flush">
            <HostTable label={PARTLY} hosts={partial} />
          </div>
        </Fold>
      )}
      <SkippedContents skipped={skipped} />
      {unnamed_files > 0 && (
        <p className="muted">
          No host is named for {plural(unnamed_files, "file that was", "files that were")} not fully searched.
        </p>
      )}
    </>
  );
}

function HostTable({ label, hosts }: { label: string; hosts: Hosts }) {
  const { shown, more } = useSteps(hosts, FIRST_HOSTS);
  return (
    <>
      <Table aria-label={label}>
        <thead>
          <tr>
            <th>Host</th>
            <th className="fill">File</th>
            <th>Corpus</th>
            <th>Reason</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ host, corpus, path, causes }, index) => (
            <tr key={index}>
              <th scope="row">
                <HostLink host={host} />
              </th>
              <td className="fill">{path && <FilePath finding={{ corpus, path }} host={host} />}</td>
              <td className="muted">
                <CorpusLink name={corpus} />
              </td>
              <td className="muted report-reason">{describeCauses(causes)}</td>
            </tr>
          ))}
        </tbody>
      </Table>
      {more}
    </>
  );
}

export function SkippedContents({ skipped }: { skipped: Answer["skipped"] }) {
  if (skipped.files === 0) return null;
  return (
    <Fold title="Skipped contents" count={skipped.files}>
      <p>{formatBytes(skipped.bytes)} were not searched. The largest items:</p>
      <ul>
        {skipped.largest.map(({ corpus, path, bytes, remedy }, index) => (
          <li key={index}>
            <FilePath finding={{ corpus, path }} /> ({formatBytes(bytes)}): {remedy}
          </li>
        ))}
      </ul>
    </Fold>
  );
}
