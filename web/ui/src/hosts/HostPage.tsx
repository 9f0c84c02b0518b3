// The page of one host, with the matches of reports, its findings and its coverage.

import type { Schemas } from "../api/client";
import { CorpusLink, CorpusLinks } from "../corpora/CorpusLink";
import { unhashedFilePage } from "../files/links";
import { Gaps } from "../find/Verdict";
import { Coverage } from "../findings/Coverage";
import { FilePath } from "../findings/FilePath";
import { inboxLink, OPEN_FILTER } from "../findings/filter";
import { useFindings } from "../findings/queries";
import { describeCauses, outcomeLabel } from "../hunts/outcomes";
import { formatCount, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { FindingTable } from "../overview/RecentFindings";
import { Sightings } from "../reports/Sightings";
import { SkippedContents } from "../reports/UnsearchedHosts";
import {
  Badge,
  Card,
  describe,
  EmptyState,
  Link,
  LinkButton,
  Notice,
  Page,
  Query,
  ShowMore,
  Stat,
  Table,
  Time,
} from "../ui";
import { NoPatterns, OtherCorpora } from "./HostsPage";
import { useHost, useUnscannedFiles } from "./queries";
import { HostBadges, STATUSES } from "./Status";

type Props = { host: Schemas["HostDetail"] };

const CRUMBS = [{ label: "Hosts", to: "/hosts" }];

export function HostPage() {
  const name = useUrlParams()[0].get("name");
  if (name) return <NamedHost key={name} name={name} />;
  return (
    <Page title="Host" crumbs={CRUMBS}>
      <EmptyState title="This link names no host" action={<LinkButton to="/hosts">Go to the hosts</LinkButton>} />
    </Page>
  );
}

function NamedHost({ name }: { name: string }) {
  const query = useHost(name);
  return (
    <Page title={name} crumbs={CRUMBS} meta={query.data && <HostBadges host={query.data} />}>
      <Query query={query}>{(host) => (host.has_patterns ? <Details host={host} /> : <NoPatterns />)}</Query>
    </Page>
  );
}

function Details({ host }: Props) {
  return (
    <>
      {host.reasons.length > 0 && (
        <Notice tone="warning" title="The results for this host are incomplete">
          {describe(host.reasons.join("; "))}.
        </Notice>
      )}
      <Gaps gaps={host.gaps} />
      <Sightings filters={[{ host: host.name }]} />
      <Counts host={host} />
      <Findings host={host} />
      {host.unscanned_files.length > 0 && <Unscanned host={host} />}
      <SkippedContents skipped={host.skipped} />
      <OtherCorpora names={host.corpora_without_pattern} />
    </>
  );
}

function Counts({ host: { name, corpora, files, findings } }: Props) {
  const missing = files.pending + files.unscanned;
  return (
    <div className="stats">
      <Stat
        label="Open findings"
        value={<Link to={inboxLink({ host: name })}>{formatCount(findings.open)}</Link>}
        hint={findings.total > 0 ? `of ${plural(findings.total, "finding")}` : "None in the inbox"}
      />
      <Stat label="First matched" value={<Time value={findings.first_matched} />} hint="The earliest match of a rule" />
      <Stat
        label="Scanned by rulesets"
        value={`${formatCount(files.scanned)} of ${formatCount(files.total)}`}
        hint={
          corpora.length > 0 && (
            <>
              in {corpora.length === 1 ? "corpus" : "corpora"} <CorpusLinks names={corpora} />
            </>
          )
        }
      />
      <Stat
        label="Without a result"
        value={formatCount(missing)}
        tone={missing > 0 ? "warning" : undefined}
        hint={`${formatCount(files.pending)} pending · ${formatCount(files.unscanned)} not fully scanned`}
      />
    </div>
  );
}

function Findings({ host: { name, status } }: Props) {
  const query = useFindings({ ...OPEN_FILTER, host: [name] }, "severity", undefined, true);
  const all = (
    <LinkButton variant="ghost" size="small" to={inboxLink({ host: name, closed: "true", gone: "true" })}>
      Show all findings
    </LinkButton>
  );
  return (
    <Card title="Open findings" actions={all} flush>
      <Query query={query}>
        {({ items, total, coverage }) => (
          <>
            {/* The host has its own coverage. The list's other warnings are about the whole tenant. */}
            {!coverage.complete && <Coverage coverage={coverage} />}
            {items.length > 0 && <FindingTable label="Open findings" findings={items} filter={{ host: [name] }} />}
            {total === 0 && coverage.complete && (
              <EmptyState title="No open findings">{status !== "open_findings" && STATUSES[status].meaning}</EmptyState>
            )}
            {total > items.length && (
              <div className="table-more">
                <LinkButton size="small" to={inboxLink({ host: name, sort: "severity" })}>
                  Show all {formatCount(total)} open findings
                </LinkButton>
              </div>
            )}
          </>
        )}
      </Query>
    </Card>
  );
}

function Unscanned({ host }: Props) {
  const { name, files } = host;
  const list = useUnscannedFiles(host);
  const listed = list.items;
  const shown = files.unscanned > listed.length && (
    <span className="muted num">{`${formatCount(listed.length)} of ${formatCount(files.unscanned)}`}</span>
  );
  return (
    <Card title="Not fully scanned" actions={shown} flush>
      <Table className="table-links" aria-label="Not fully scanned">
        <thead>
          <tr>
            <th className="fill">File</th>
            <th>Corpus</th>
            <th>Outcome</th>
          </tr>
        </thead>
        <tbody>
          {listed.map((file, index) => (
            <tr key={index}>
              <th scope="row" className="fill">
                <Link className="row-link" to={unhashedFilePage(file)}>
                  <FilePath finding={file} host={name} />
                </Link>
              </th>
              <td className="muted">
                <CorpusLink name={file.corpus} />
              </td>
              <td>
                <Badge tone="warning">{outcomeLabel(file.reason)}</Badge>{" "}
                <span className="muted">{describeCauses(file.causes.filter((cause) => cause !== file.reason))}</span>
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
      <ShowMore list={list} noun="files" />
    </Card>
  );
}
