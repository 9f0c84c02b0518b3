// The lists on a file's page.

import type { Schemas } from "../api/client";
import { FilePath, fileLink, fullPath } from "../findings/FilePath";
import { TriageState } from "../findings/TriageState";
import { formatBytes, formatCount } from "../lib/format";
import { joinUrl, useUrlParams, withParams } from "../lib/url";
import { Badge, Card, Hash, Link, LinkButton, Notice, Severity, Text } from "../ui";

type Props = { file: Schemas["FileSummary"] };

/** The rules that matched. Choosing one shows its matches. */
export function RulesCard({
  file,
  findings,
  currentId,
}: Props & { findings: Schemas["FindingSummary"][]; currentId?: string }) {
  const [params] = useUrlParams();
  return (
    <Card
      title="Rules that matched"
      flush
      actions={
        <LinkButton to={`/findings?sha256=${file.sha256}&gone=true`} size="small" variant="ghost">
          Triage in the inbox
        </LinkButton>
      }
    >
      <div className="file-list">
        <table className="table" aria-label="Rules that matched">
          <thead>
            <tr>
              <th>Severity</th>
              <th>Rule</th>
              <th>File</th>
              <th>State</th>
            </tr>
          </thead>
          <tbody>
            {findings.map((finding) => (
              <tr key={finding.id} aria-current={finding.id === currentId || undefined}>
                <td>
                  <Severity level={finding.severity_level} />
                </td>
                <td>
                  <Link
                    className="file-rule truncate"
                    title={`Ruleset ${finding.ruleset}`}
                    to={joinUrl(location.pathname, withParams(params, { finding: finding.id }))}
                  >
                    {finding.rule}
                  </Link>
                </td>
                <td className="fill">
                  <div className="row">
                    <FilePath finding={finding} />
                    {finding.gone && <Badge>Deleted</Badge>}
                  </div>
                </td>
                <td>
                  <TriageState state={finding.triage.state} />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <Omitted shown={file.findings.length} total={file.total_findings} noun="findings" />
    </Card>
  );
}

export function MembersCard({ file, archive }: Props & { archive: Schemas["FileArchive"] }) {
  const matched = new Map(file.findings.map((finding) => [finding.member?.sha256, finding]));
  return (
    <Card title="Archive members" flush>
      {archive.problems.map((problem, index) => (
        <Notice key={index} tone="warning">
          <Text value={problem} />
        </Notice>
      ))}
      <div className="file-list">
        <table className="table" aria-label="Archive members">
          <thead>
            <tr>
              <th>Name</th>
              <th className="num">Size</th>
              <th>SHA-256</th>
            </tr>
          </thead>
          <tbody>
            {archive.members.map(({ path, size, sha256 }, index) => {
              const finding = matched.get(sha256);
              const name = <Text value={path.join(" › ")} truncate />;
              return (
                <tr key={index}>
                  <td className="fill">
                    <div className="row">
                      {finding ? (
                        <Link className="file-rule truncate" to={fileLink(finding)}>
                          {name}
                        </Link>
                      ) : (
                        name
                      )}
                      {finding && <Badge tone="danger">Matched</Badge>}
                    </div>
                  </td>
                  <td className="num muted">{formatBytes(size)}</td>
                  <td className="muted">
                    <Hash value={sha256} />
                  </td>
                </tr>
              );
            })}
          </tbody>
        </table>
      </div>
      <Omitted shown={archive.members.length} total={archive.total_members} noun="members" />
    </Card>
  );
}

export function LocationsCard({ file }: Props) {
  return (
    <Card title="Paths with this content">
      <ul className="file-locations">
        {file.locations.map(({ corpus, path, member, file_sha256, gone }, index) => (
          <li key={index}>
            <Text value={fullPath(path, member)} />
            <div className="row muted small">
              {corpus}
              {gone && <Badge>Deleted</Badge>}
              {member.length > 0 && (
                <Link className="link" to={`/files/${file_sha256}`}>
                  Open the archive
                </Link>
              )}
            </div>
          </li>
        ))}
      </ul>
      <Omitted shown={file.locations.length} total={file.total_locations} noun="paths" />
    </Card>
  );
}

function Omitted({ shown, total, noun }: { shown: number; total: number; noun: string }) {
  if (shown >= total) return null;
  return (
    <p className="file-note muted small">
      Showing {formatCount(shown)} of {formatCount(total)} {noun}.
    </p>
  );
}
