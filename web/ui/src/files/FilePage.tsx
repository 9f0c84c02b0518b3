// The page of one file content, which a SHA-256 identifies.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../api/client";
import { DatasetValues } from "../findings/DatasetValues";
import { fileName } from "../findings/FilePath";
import { formatBytes, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Card, Facts, Hash, Notice, Page, Query, severityRank, Text } from "../ui";
import { DownloadButton } from "./DownloadButton";
import { LocationsCard, MembersCard, RulesCard } from "./FileCards";
import { MatchCard } from "./MatchCard";

export function FilePage({ sha256 }: { sha256: string }) {
  const { tenant } = useTenant();
  const query = useQuery({
    queryKey: [tenant, "findings", "file", sha256],
    queryFn: ({ signal }) =>
      unwrap(api.GET("/tenants/{tenant}/files/{sha256}", { params: { path: { tenant, sha256 } }, signal })),
  });
  const location = query.data?.locations[0];
  return (
    <Page
      title={location ? fileName(location.path, location.member) : "File"}
      crumbs={[{ label: "Findings", to: "/findings" }]}
      actions={query.data && <DownloadButton file={query.data} />}
    >
      <Query query={query}>{(file) => <FileView file={file} />}</Query>
    </Page>
  );
}

function FileView({ file }: { file: Schemas["FileSummary"] }) {
  const { tenant } = useTenant();
  const { sha256, size, datasets } = file;
  const [params] = useUrlParams();
  const details = useQuery({
    queryKey: [tenant, "files", "details", sha256],
    queryFn: ({ signal }) =>
      unwrap(api.GET("/tenants/{tenant}/files/{sha256}/details", { params: { path: { tenant, sha256 } }, signal })),
    // Each read is audited, and content never changes.
    staleTime: Infinity,
  });
  const findings = file.findings.toSorted((a, b) => severityRank(b.severity_level) - severityRank(a.severity_level));
  const current = findings.find(({ id }) => id === params.get("finding")) ?? findings[0];
  const unknown = <span className="muted">{details.error ? "Unavailable" : "Reading the file…"}</span>;

  return (
    <div className="file">
      <div className="stack">
        <RulesCard file={file} findings={findings} currentId={current?.id} />
        {current && <MatchCard finding={current} />}
        {details.data?.archive && <MembersCard file={file} archive={details.data.archive} />}
      </div>
      <div className="stack">
        <Card title="Properties">
          <Facts
            items={[
              ["Size", size < 1024 ? plural(size, "byte") : `${formatBytes(size)} (${plural(size, "byte")})`],
              ["SHA-256", <Hash value={sha256} full />],
              ["SHA-1", details.data ? <Hash value={details.data.sha1} name="SHA-1" full /> : unknown],
              ["MD5", details.data ? <Hash value={details.data.md5} name="MD5" full /> : unknown],
            ]}
          />
          {details.error && (
            <Notice
              tone="warning"
              title="Failed to read the file"
              action={
                <Button size="small" onClick={() => details.refetch()}>
                  Retry
                </Button>
              }
            >
              <Text value={details.error.message} />
            </Notice>
          )}
        </Card>
        {datasets.length > 0 && (
          <Card title="Dataset values">
            <DatasetValues values={datasets} />
          </Card>
        )}
        <LocationsCard file={file} />
      </div>
    </div>
  );
}
