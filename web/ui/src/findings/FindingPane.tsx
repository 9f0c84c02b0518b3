// The pane with the details of one finding.

import { ArrowRight, X } from "lucide-react";

import type { Schemas } from "../api/client";
import { ascii, hex, parseHex } from "../files/dump";
import { formatBytes } from "../lib/format";
import { Badge, Facts, Hash, IconButton, Link, LinkButton, Notice, Query, Severity, Text, Time } from "../ui";
import { DatasetValues } from "./DatasetValues";
import { fileLink, fullPath } from "./FilePath";
import { useFinding } from "./queries";
import { TriageForm } from "./TriageForm";

const MAX_MATCHES = 8;

type Props = { finding: Schemas["FindingDetail"] };

export function FindingPane({ id, onClose }: { id: string; onClose: () => void }) {
  const query = useFinding(id);
  return (
    <section className="finding-pane" aria-label="Finding">
      <div className="finding-pane-header row">
        <h2 className="spacer">{query.data?.rule ?? <span className="sr-only">Finding</span>}</h2>
        <IconButton icon={X} label="Close the finding" onClick={onClose} />
      </div>
      <div key={id} className="finding-pane-body">
        <Query query={query}>{(finding) => <Details finding={finding} />}</Query>
      </div>
    </section>
  );
}

function Details({ finding }: Props) {
  const description = finding.metadata.find(({ name }) => name === "description");
  const metadata = finding.metadata.filter((entry) => entry !== description && entry.name !== "severity");
  const content = finding.member ?? finding;
  return (
    <>
      <div className="finding-section">
        <div className="row wrap">
          <Severity value={finding.severity} />
          {finding.tags.map((tag) => (
            <Badge key={tag}>
              <Text value={tag} truncate />
            </Badge>
          ))}
        </div>
        {description && (
          <p className="muted">
            <Text value={description.value} />
          </p>
        )}
        {finding.gone && <Notice>The file has since been deleted or changed.</Notice>}
        <TriageForm finding={finding} />
      </div>
      <div className="finding-section">
        <div className="row">
          <h3 className="spacer">File</h3>
          <LinkButton to={fileLink(finding)} variant="ghost" size="small">
            Open file <ArrowRight />
          </LinkButton>
        </div>
        <Facts
          items={[
            ["Path", <Text value={fullPath(finding.path, finding.member?.path)} />],
            ["SHA-256", <Hash value={content.sha256} />],
            ["Size", formatBytes(content.size)],
            ["Corpus", finding.corpus],
            ["First seen", <Time value={finding.first_found} exact />],
          ]}
        />
      </div>
      <Matches finding={finding} />
      {finding.datasets.length > 0 && (
        <div className="finding-section">
          <h3>Dataset values</h3>
          <DatasetValues values={finding.datasets} />
        </div>
      )}
      <div className="finding-section">
        <h3>Rule</h3>
        <Facts
          items={[
            [
              "Ruleset",
              <Link to={`/rules/${finding.ruleset}`}>{`${finding.ruleset}, version ${finding.version}`}</Link>,
            ],
            ...metadata.map(({ name, value }) => [<Text value={name} />, <Text value={value} />] as const),
            ["Finding ID", <Hash value={finding.id} name="finding ID" />],
          ]}
        />
      </div>
    </>
  );
}

function Matches({ finding: { matches, matches_truncated } }: Props) {
  const more = matches.length > MAX_MATCHES || matches_truncated;
  return (
    <div className="finding-section">
      <h3>Matches</h3>
      {matches.length === 0 && <p className="muted">The rule's condition matched without a pattern.</p>}
      <ul className="finding-matches mono">
        {matches.slice(0, MAX_MATCHES).map((match, index) => (
          <li key={index}>
            <div className="row muted">
              <span className="finding-pattern truncate spacer">{match.pattern}</span>
              <span>0x{match.offset.toString(16)}</span>
            </div>
            <Text value={match.text} />
            {match.xor_key ? <Decoded data={match.hex} xorKey={match.xor_key} /> : null}
          </li>
        ))}
      </ul>
      {more && <p className="muted small">There are more matches. Open the file to see them in context.</p>}
    </div>
  );
}

function Decoded({ data, xorKey }: { data: string; xorKey: number }) {
  return (
    <div>
      <span className="muted">xor 0x{hex(xorKey)}: </span>
      <Text value={ascii(parseHex(data).map((byte) => byte ^ xorKey))} />
    </div>
  );
}
