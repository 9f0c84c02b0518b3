// Lists the files that share an imphash, a signer or a PDB path, with their hosts and findings.

import "./search.css";

import { SearchX } from "lucide-react";

import { api, type Schemas, unwrap } from "../api/client";
import { useSteps } from "../find/steps";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Card, EmptyState, Facts, Page, Table, Text } from "../ui";
import { FindingsCoverage, MatchFindings, urgency } from "./MatchFindings";
import { namedTrait, TRAIT_NAMES } from "./related";
import { useSearchPages } from "./search";
import { MatchFile, MatchIdentity, SearchFrame } from "./SearchResults";

type Match = Schemas["SearchMatch"];

export function RelatedPage() {
  const [params] = useUrlParams();
  const shared = namedTrait(params);
  return (
    <Page title="Related files">
      {shared ? (
        <Related key={params.toString()} shared={shared} />
      ) : (
        <EmptyState icon={SearchX} title="This link names no value">
          Open a PE file, and click its imphash, signer or PDB path.
        </EmptyState>
      )}
    </Page>
  );
}

function Related({ shared: { by, value, serial, text } }: { shared: Schemas["FileTrait"] }) {
  const { tenant } = useTenant();
  const search = useSearchPages(["related", by, value, serial], (cursor, signal) => {
    const body = { by, value, serial, cursor };
    return unwrap(api.POST("/tenants/{tenant}/search/related", { params: { path: { tenant } }, body, signal }));
  });
  return (
    <>
      <Facts
        items={[
          [TRAIT_NAMES[by], <Text value={text} mono />],
          by === "signer" && ["Thumbprint", <Text value={value} mono />],
        ]}
      />
      {by === "signer" && (
        <p className="muted small">Files are compared by certificate. Signatures are not verified.</p>
      )}
      <SearchFrame search={search} absence="No searched file has this value.">
        {(matches) => (
          <div className="related stack">
            <FindingsCoverage pages={search.pages} />
            <Files matches={matches} />
          </div>
        )}
      </SearchFrame>
    </>
  );
}

function Files({ matches }: { matches: Match[] }) {
  const { shown, more } = useSteps(matches.toSorted((a, b) => urgency(b) - urgency(a)));
  const hosts = new Set(matches.flatMap(({ host }) => host ?? [])).size;
  const distinct = new Set(matches.map((match) => match.member_sha256 ?? match.sha256)).size;
  const summary = (
    <span className="muted num">
      {plural(matches.length, "file")}
      {hosts > 0 && ` on ${plural(hosts, "host")}`}, {formatCount(distinct)} distinct
    </span>
  );
  return (
    <Card title="Files" actions={summary} flush>
      <Table className="related-files" aria-label="Related files">
        <thead>
          <tr>
            <th className="fill">File</th>
            {hosts > 0 && <th>Host</th>}
            <th>Findings</th>
            <th>Corpus</th>
            <th className="num">Size</th>
            <th>SHA-256</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((match, index) => (
            <tr key={index}>
              <MatchFile match={match} />
              {hosts > 0 && (
                <td>
                  <HostLink host={match.host} />
                </td>
              )}
              <td>{match.findings && <MatchFindings findings={match.findings} />}</td>
              <td className="muted">{match.corpus}</td>
              <MatchIdentity match={match} />
            </tr>
          ))}
        </tbody>
      </Table>
      {more}
    </Card>
  );
}
