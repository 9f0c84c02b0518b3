// Lists the hosts, most urgent first.

import "./hosts.css";

import { SearchX, Server } from "lucide-react";

import type { Schemas } from "../api/client";
import { useSteps } from "../find/steps";
import { Gaps } from "../find/Verdict";
import { formatCount, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import {
  Badge,
  Card,
  EmptyState,
  Link,
  LinkButton,
  Notice,
  Page,
  Query,
  SearchInput,
  Severity,
  Text,
  Time,
} from "../ui";
import { hostPage } from "./HostLink";
import { type Host, useHosts } from "./queries";
import { StatusBadge } from "./Status";

export function HostsPage() {
  const [params, update] = useUrlParams();
  const search = params.get("q") ?? "";
  const query = useHosts(search.trim());
  return (
    <Page
      title="Hosts"
      meta={query.data?.has_patterns && <Badge>{formatCount(query.data.total)}</Badge>}
      actions={<SearchInput label="Search hosts" value={search} onChange={(q) => update({ q }, { replace: true })} />}
    >
      <Query query={query}>
        {(list) => (list.has_patterns ? <Hosts list={list} isFiltered={search.trim() !== ""} /> : <NoPatterns />)}
      </Query>
    </Page>
  );
}

export function NoPatterns() {
  return (
    <EmptyState icon={Server} title="No corpus has hosts" action={<LinkButton to="/">Go to the corpora</LinkButton>}>
      If paths name the machine that a file came from, set a host pattern such as <code>{"{host}/"}</code> in the
      corpus's settings. That needs no rescan.
    </EmptyState>
  );
}

function Hosts({ list, isFiltered }: { list: Schemas["HostList"]; isFiltered: boolean }) {
  const { items, total, gaps, files_without_host, findings_without_host, corpora_without_pattern } = list;
  return (
    <>
      <Gaps gaps={gaps} />
      {(files_without_host > 0 || findings_without_host > 0) && (
        <Notice tone="warning">
          No host has {plural(files_without_host, "file")} and {plural(findings_without_host, "finding")}, because no
          host pattern matches their paths.{" "}
          {findings_without_host > 0 && (
            <Link className="link" to="/findings?no_host=true&closed=true">
              Show the findings
            </Link>
          )}
        </Notice>
      )}
      <Card title="Most urgent first" flush>
        {items.length > 0 ? (
          <HostTable hosts={items} />
        ) : (
          <EmptyState
            icon={isFiltered ? SearchX : Server}
            title={isFiltered ? "No host matches this search" : "No hosts yet"}
          >
            {!isFiltered && "No listed file has a path that matches its corpus's host pattern."}
          </EmptyState>
        )}
      </Card>
      {total > items.length && (
        <p className="muted small">
          Only {formatCount(items.length)} of {plural(total, "host")} are listed. Search to find the others.
        </p>
      )}
      <OtherCorpora names={corpora_without_pattern} />
    </>
  );
}

/** Names the corpora whose files belong to no host. */
export function OtherCorpora({ names }: { names: string[] }) {
  if (names.length === 0) return null;
  return <p className="muted small">Not covered, because they have no host pattern: {names.join(", ")}.</p>;
}

function HostTable({ hosts }: { hosts: Host[] }) {
  const { shown, more } = useSteps(hosts);
  return (
    <>
      <table className="table table-links hosts-table" aria-label="Hosts">
        <thead>
          <tr>
            <th className="fill">Host</th>
            <th>Status</th>
            <th>Highest severity</th>
            <th className="num">Open findings</th>
            <th className="num">Files scanned</th>
            <th className="num">First matched</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ name, status, files, findings, reasons }) => (
            <tr key={name}>
              <th scope="row" className="fill">
                <Link className="row-link" to={hostPage(name)}>
                  <Text value={name} truncate />
                </Link>
              </th>
              <td>
                <div className="row">
                  <StatusBadge status={status} />
                  {status === "open_findings" && reasons.length > 0 && <StatusBadge status="incomplete" />}
                </div>
              </td>
              <td>{findings.open > 0 && <Severity level={findings.severity_level} />}</td>
              <td className="num">{formatCount(findings.open)}</td>
              <td className="num muted">
                {formatCount(files.scanned)} of {formatCount(files.total)}
              </td>
              <td className="num muted">
                <Time value={findings.first_matched} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {more}
    </>
  );
}
