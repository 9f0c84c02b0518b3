// Lists the hosts, most urgent first.

import "./hosts.css";

import { useQuery } from "@tanstack/react-query";
import { SearchX, Server } from "lucide-react";

import type { Schemas } from "../api/client";
import type { MorePages } from "../api/pages";
import { CorpusLink, CorpusLinks } from "../corpora/CorpusLink";
import { corporaQuery } from "../corpora/queries";
import { useSteps } from "../find/steps";
import { Gaps } from "../find/Verdict";
import { classify } from "../find/value";
import { inboxLink } from "../findings/filter";
import { formatCount, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { ReportNotes } from "../reports/Sightings";
import { useTenant } from "../session/tenant";
import {
  Badge,
  Button,
  Card,
  EmptyState,
  Link,
  LinkButton,
  Notice,
  Page,
  Query,
  SearchInput,
  Severity,
  ShowMore,
  Table,
  Text,
  Time,
} from "../ui";
import { hostPage } from "./HostLink";
import { type Host, useHosts } from "./queries";
import { HostBadges } from "./Status";

export function HostsPage() {
  const [params, update] = useUrlParams();
  const search = params.get("q") ?? "";
  const hosts = useHosts(classify(search).text);
  const { first, query } = hosts;
  const corpus = params.get("corpus");
  const items = corpus ? hosts.items.filter((host) => host.corpora.includes(corpus)) : hosts.items;
  return (
    <Page
      title="Hosts"
      meta={first?.has_patterns && !corpus && <Badge>{formatCount(first.total)}</Badge>}
      actions={<SearchInput label="Search hosts" value={search} onChange={(q) => update({ q }, { replace: true })} />}
    >
      {corpus && (
        <Notice action={<Button onClick={() => update({ corpus: null })}>Show all hosts</Button>}>
          These hosts have files in <CorpusLink name={corpus} />. Their numbers include other corpora.
        </Notice>
      )}
      <Query query={{ data: first, error: query.error, refetch: query.refetch }}>
        {(list) =>
          list.has_patterns ? (
            <Hosts list={{ ...list, items }} pages={hosts} isFiltered={search.trim() !== ""} />
          ) : (
            <NoPatterns />
          )
        }
      </Query>
    </Page>
  );
}

export function NoPatterns() {
  return (
    <EmptyState
      icon={Server}
      title="No corpus has hosts"
      action={<LinkButton to="/corpora">Go to the corpora</LinkButton>}
    >
      If paths name the machine that a file came from, set a host pattern such as <code>{"{host}/"}</code> in the
      corpus's settings. That needs no rescan.
    </EmptyState>
  );
}

function Hosts({ list, pages, isFiltered }: { list: Schemas["HostList"]; pages: MorePages; isFiltered: boolean }) {
  const { items, gaps, corpora_without_pattern } = list;
  return (
    <>
      <Gaps gaps={gaps} />
      <WithoutHost list={list} />
      <ReportNotes notes={list.report_notes} />
      <Card title="Most urgent first" flush>
        {items.length > 0 || pages.hasMore ? (
          <HostTable hosts={items} pages={pages} />
        ) : (
          <EmptyState
            icon={isFiltered ? SearchX : Server}
            title={isFiltered ? "No host matches this search" : "No hosts yet"}
          >
            {!isFiltered && "No listed file has a path that matches its corpus's host pattern."}
          </EmptyState>
        )}
      </Card>
      <OtherCorpora names={corpora_without_pattern} />
    </>
  );
}

/** Warns about the files that their corpus's host pattern does not match. */
function WithoutHost({ list }: { list: Schemas["HostList"] }) {
  const { files_without_host: files, findings_without_host: findings, corpora_without_pattern: others } = list;
  const { tenant } = useTenant();
  const { data, isPending } = useQuery({ ...corporaQuery(tenant), refetchInterval: false, enabled: findings > 0 });
  if (files === 0 && findings === 0) return null;
  // The inbox's "No host" also selects the corpora without a pattern, which are not counted here.
  const corpus = data?.map(({ name }) => name).filter((name) => !others.includes(name));
  return (
    <Notice tone="warning">
      {files > 0 ? plural(files, "file") : "Some former files"} {files === 1 ? "belongs" : "belong"} to no host, because
      the host pattern does not match {files === 1 ? "its path" : "their paths"}.{" "}
      {findings > 0 && !isPending && (
        <Link className="link" to={inboxLink({ no_host: "true", corpus, closed: "true", gone: "true" })}>
          Show {plural(findings, "finding")}
        </Link>
      )}
    </Notice>
  );
}

/** Names the corpora whose files belong to no host. */
export function OtherCorpora({ names }: { names: string[] }) {
  if (names.length === 0) return null;
  return (
    <p className="muted small">
      Corpora without a host pattern are not included: <CorpusLinks names={names} />.
    </p>
  );
}

function HostTable({ hosts, pages }: { hosts: Host[]; pages: MorePages }) {
  const { shown, more } = useSteps(hosts);
  return (
    <>
      <Table className="table-links hosts-table" aria-label="Hosts">
        <thead>
          <tr>
            <th className="fill">Host</th>
            <th>Status</th>
            <th>Highest severity</th>
            <th className="num">Open findings</th>
            <th className="num">Scanned by rulesets</th>
            <th className="num">First matched</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((host) => (
            <HostRow key={host.name} host={host} />
          ))}
        </tbody>
      </Table>
      {more || <ShowMore list={pages} noun="hosts" />}
    </>
  );
}

function HostRow({ host }: { host: Host }) {
  const { name, files, findings } = host;
  return (
    <tr>
      <th scope="row" className="fill">
        <Link className="row-link" to={hostPage(name)}>
          <Text value={name} truncate />
        </Link>
      </th>
      <td>
        <div className="row">
          <HostBadges host={host} />
        </div>
      </td>
      <td>{findings.open > 0 ? <Severity level={findings.severity_level} /> : <span className="muted">–</span>}</td>
      <td className="num">{formatCount(findings.open)}</td>
      <td className="num muted">
        {formatCount(files.scanned)} of {formatCount(files.total)}
      </td>
      <td className="num muted">
        <Time value={findings.first_matched} />
      </td>
    </tr>
  );
}
