// Lists the hosts on which a report's indicators were seen.

import { useSteps } from "../find/steps";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { Card, Text, Time } from "../ui";
import { indicatorName } from "./Indicator";
import type { Answer } from "./queries";

const FIRST_HOSTS = 10;
const INDICATORS_PER_ROW = 4;

export function AffectedHosts({ answer: { hosts, indicators } }: { answer: Answer }) {
  const { shown, more } = useSteps(hosts, FIRST_HOSTS);
  return (
    <Card title="Affected hosts" actions={<span className="muted num">{plural(hosts.length, "host")}</span>} flush>
      <table className="table report-hosts" aria-label="Affected hosts">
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
          {shown.map(({ name, indicators: count, places, first_seen, first_modified }) => (
            <tr key={name}>
              <th scope="row">
                <HostLink host={name} />
              </th>
              <td className="fill">
                <Text
                  value={summarize(
                    indicators.filter((it) => it.hosts.includes(name)),
                    count,
                  )}
                />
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
      </table>
      {more}
    </Card>
  );
}

/** Names some of a host's `count` indicators. `listed` may lack a few, because an indicator lists only 100 hosts. */
function summarize(listed: Answer["indicators"], count: number): string {
  const names = listed.slice(0, INDICATORS_PER_ROW).map((it) => it.label || indicatorName(it));
  if (names.length === 0) return plural(count, "indicator");
  return names.join(", ") + (count > names.length ? ` and ${formatCount(count - names.length)} more` : "");
}
