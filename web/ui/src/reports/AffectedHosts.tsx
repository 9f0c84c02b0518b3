// Lists the hosts on which a report's indicators were seen, by the grade of their best evidence.

import { useSteps } from "../find/steps";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { Card, Table, Text, Time } from "../ui";
import { Fold, WEAK_GRADES } from "./grades";
import type { Answer } from "./queries";

const FIRST_HOSTS = 10;
/** The most indicators that the server names per host. */
const MAX_NAMES = 4;

export function AffectedHosts({ answer: { hosts } }: { answer: Answer }) {
  const affected = hosts.filter(({ grade }) => grade === "strong");
  return (
    <>
      {affected.length > 0 && (
        <Card
          title="Affected hosts"
          actions={<span className="muted num">{plural(affected.length, "host")}</span>}
          flush
        >
          <HostTable label="Affected hosts" hosts={affected} />
        </Card>
      )}
      {WEAK_GRADES.map((grade) => {
        const graded = hosts.filter((host) => host.grade === grade);
        const title = `Hosts with ${grade} matches`;
        return (
          graded.length > 0 && (
            <Fold key={grade} title={title} count={graded.length}>
              <div className="card card-flush">
                <HostTable label={title} hosts={graded} />
              </div>
            </Fold>
          )
        );
      })}
    </>
  );
}

function HostTable({ label, hosts }: { label: string; hosts: Answer["hosts"] }) {
  const { shown, more } = useSteps(hosts, FIRST_HOSTS);
  return (
    <>
      <Table className="report-hosts" aria-label={label}>
        <thead>
          <tr>
            <th>Host</th>
            <th className="fill">Indicators seen</th>
            <th className="num">Files</th>
            <th className="num">File first seen</th>
            <th className="num">File modified</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ name, values, indicators, places, first_seen, first_modified }) => (
            <tr key={name}>
              <th scope="row">
                <HostLink host={name} />
              </th>
              <td className="fill">
                <Text value={summarize(values, indicators)} />
              </td>
              <td className="num">{formatCount(places)}</td>
              <td className="num muted">
                <Time value={first_seen} exact />
              </td>
              <td className="num muted">
                <Time value={first_modified} exact />
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
      {more}
    </>
  );
}

/** Names some of a host's `count` indicators. The names have the host's grade, and the count covers all grades. */
function summarize(names: string[], count: number): string {
  if (names.length === 0) return plural(count, "indicator");
  const others = names.length < MAX_NAMES ? "possible or dismissed" : "more";
  return names.join(", ") + (count > names.length ? ` and ${formatCount(count - names.length)} ${others}` : "");
}
