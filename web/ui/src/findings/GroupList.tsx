// Findings grouped by rule or by file. Opening a group lists its findings.

import { useRef } from "react";

import type { Schemas } from "../api/client";
import { formatCount } from "../lib/format";
import { useHotkeys } from "../lib/hotkeys";
import { joinUrl, useGo, useUrlParams, withParams } from "../lib/url";
import { Link, Query, Severity, Table, Text, Time } from "../ui";
import { fitWidth } from "./columns";
import { Coverage, NoFindings } from "./Coverage";
import { FilePath } from "./FilePath";
import type { Filter, GroupBy, Sort } from "./filter";
import { focusRow, Pager, useKeyedState, useRowsAcrossPages } from "./paging";
import { useGroups } from "./queries";
import { RuleName, ruleTitle } from "./RuleName";
import { STATE_NAMES, STATES } from "./TriageState";

export function GroupList({ filter, by, sort }: { filter: Filter; by: GroupBy; sort: Sort }) {
  const go = useGo();
  const [params] = useUrlParams();
  const table = useRef<HTMLTableElement>(null);
  const [cursors, setCursors] = useKeyedState<string[]>(JSON.stringify([filter, sort]), []);
  const [index, setIndex] = useKeyedState(JSON.stringify([filter, sort, cursors]), -1);
  const query = useGroups(filter, by, sort, cursors.at(-1));
  const rows = query.data?.items.length ?? 0;
  const showsHosts = query.data?.items.some(({ hosts }) => hosts > 0);
  const paging = { cursors, onChange: setCursors, loading: query.isPlaceholderData };
  const goToRow = useRowsAcrossPages({ ...paging, page: query.data }, (row) => focusRow(table.current, row));
  useHotkeys({ j: () => goToRow(index + 1), k: () => goToRow(index - 1) });

  // The `sha256` filter would also select copies of the file inside archives, which belong to other groups.
  function link({ rule, ruleset, sha256 }: Schemas["FindingSummary"]) {
    return joinUrl(
      "/findings",
      withParams(params, { group: null, ...(by === "rule" ? { rule, ruleset } : { file_sha256: sha256 }) }),
    );
  }

  return (
    <Query query={query}>
      {(page) => (
        <>
          <Coverage coverage={page.coverage} open={page.total === 0} />
          <div key={cursors.length} className="findings-scroll" aria-busy={query.isPlaceholderData}>
            {rows === 0 ? (
              <NoFindings coverage={page.coverage} />
            ) : (
              <Table ref={table} className="findings-table" aria-label={`Findings by ${by}`}>
                <thead>
                  <tr>
                    <th className="findings-severity">
                      <span className="text">Severity</span>
                    </th>
                    <th>{by === "rule" ? "Rule" : "File and rules"}</th>
                    {by === "rule" ? (
                      <th
                        className="findings-name"
                        style={fitWidth(["Ruleset", ...page.items.map(({ latest }) => latest.ruleset)])}
                      >
                        Ruleset
                      </th>
                    ) : (
                      <th className="findings-name">SHA-256</th>
                    )}
                    {showsHosts && <th className="findings-count num">Hosts</th>}
                    <th className="findings-count num">Findings</th>
                    <th className="findings-count num">New</th>
                    <th className="findings-triage">Triage</th>
                    <th className="findings-time num">Latest match</th>
                  </tr>
                </thead>
                <tbody>
                  {page.items.map(({ latest, hosts, count, states, severity_level, rules, has_more_rules }, row) => (
                    <tr
                      key={latest.id}
                      aria-current={row === index || undefined}
                      onFocus={() => setIndex(row)}
                      onClick={({ target }) => (target as Element).closest("a") || go(link(latest))}
                    >
                      <td className="findings-severity">
                        <Severity level={severity_level} />
                      </td>
                      <td>
                        <Link className="row-link truncate" to={link(latest)}>
                          {by === "rule" ? <RuleName finding={latest} /> : <FilePath finding={latest} stored />}
                        </Link>
                        {by === "file" && (
                          <div className="muted small">
                            <Text
                              value={
                                rules.map((rule) => ruleTitle(rule, page.indicators)).join(", ") +
                                (has_more_rules ? " and more" : "")
                              }
                              truncate
                            />
                          </div>
                        )}
                      </td>
                      <td className="findings-name muted truncate">
                        {by === "rule" ? latest.ruleset : <span className="mono">{latest.sha256.slice(0, 12)}</span>}
                      </td>
                      {showsHosts && <td className="num">{hosts > 0 ? formatCount(hosts) : "–"}</td>}
                      <td className="num">{formatCount(count)}</td>
                      <td className="num muted">{formatCount(states.new)}</td>
                      <td>
                        <StateBar states={states} />
                      </td>
                      <td className="num muted">
                        <Time value={latest.first_found} />
                      </td>
                    </tr>
                  ))}
                </tbody>
              </Table>
            )}
          </div>
          <Pager {...paging} page={page} />
        </>
      )}
    </Query>
  );
}

function StateBar({ states }: { states: Schemas["TriageCounts"] }) {
  const present = STATE_NAMES.filter((state) => states[state] > 0);
  const label = present.map((state) => `${formatCount(states[state])} ${STATES[state].label.toLowerCase()}`).join(", ");
  return (
    <div className="state-bar" role="img" aria-label={label} title={label}>
      {present.map((state) => (
        <span key={state} className={`triage-${state}`} style={{ flexGrow: states[state] }} />
      ))}
    </div>
  );
}
