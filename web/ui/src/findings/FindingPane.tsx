// The pane with the details of one finding.

import { ArrowRight, X } from "lucide-react";

import type { Schemas } from "../api/client";
import { CorpusLink } from "../corpora/CorpusLink";
import { MatchList } from "../files/MatchList";
import { HostLink } from "../hosts/HostLink";
import { formatBytes } from "../lib/format";
import { ruleLink } from "../rules/links";
import { SimilarLink } from "../similar/SimilarLink";
import { SuppressedNotice } from "../suppressions/Suppressed";
import {
  Badge,
  CopyButton,
  Facts,
  Hash,
  IconButton,
  Link,
  LinkButton,
  Notice,
  Query,
  Severity,
  Text,
  Time,
} from "../ui";
import { Assignee } from "./Assignee";
import { DatasetValues } from "./DatasetValues";
import { useDecided } from "./decisions";
import { fileLink, fullPath, useRelativePath } from "./FilePath";
import { NoiseActions } from "./NoiseActions";
import { PresenceNotices } from "./Presence";
import { useFinding } from "./queries";
import { Timeline } from "./Timeline";
import { TriageForm } from "./TriageForm";

export function FindingPane({ id, onClose }: { id: string; onClose: () => void }) {
  const query = useFinding(id);
  const decided = useDecided();
  return (
    <section className="finding-pane" aria-label="Finding">
      <div className="finding-pane-header row">
        <h2 className="spacer">
          {query.data ? (
            <Text value={query.data.indicator ?? query.data.rule} />
          ) : (
            <span className="sr-only">Finding</span>
          )}
        </h2>
        <IconButton icon={X} label="Close the finding" onClick={onClose} />
      </div>
      <div key={id} className="finding-pane-body">
        <Query query={query}>{(finding) => <Details finding={decided(finding)} />}</Query>
      </div>
    </section>
  );
}

function Details({ finding }: { finding: Schemas["FindingDetail"] }) {
  const description = finding.metadata.find(({ name }) => name === "description");
  const metadata = finding.metadata.filter(
    (entry) => entry !== description && !(entry.name === "severity" && entry.value === finding.severity_level),
  );
  const path = useRelativePath(finding);
  const content = finding.member ?? finding;
  return (
    <>
      <div className="finding-section">
        <div className="row wrap">
          <Severity level={finding.severity_level} />
          {finding.tags.map((tag) => (
            <Badge key={tag}>
              <Text value={tag} truncate />
            </Badge>
          ))}
          <span className="spacer" />
          <SimilarLink sha256={content.sha256} small />
        </div>
        {description && (
          <p className="muted">
            <Text value={description.value} />
          </p>
        )}
        {finding.explanation && (
          <Notice
            tone="warning"
            title={finding.rule_status === "removed" ? "The rule was removed" : "The rule was changed"}
          >
            <Text value={finding.explanation} />
            {finding.superseded && !finding.kept && " It is no longer listed."}
          </Notice>
        )}
        <PresenceNotices finding={finding} />
        <SuppressedNotice suppression={finding.suppression} />
        <TriageForm finding={finding} />
        <Timeline finding={finding} />
        <Assignee finding={finding} />
        <NoiseActions finding={finding} />
      </div>
      <div className="finding-section">
        <div className="row">
          <h3 className="spacer">File</h3>
          {/* A file's page needs a listed finding. */}
          {!finding.superseded && (
            <LinkButton to={fileLink(finding)} variant="ghost" size="small">
              Open file <ArrowRight />
            </LinkButton>
          )}
        </div>
        <Facts
          items={[
            [
              "Path",
              <span className="hash">
                <Text value={fullPath(path, finding.member?.path)} />
                <CopyButton value={finding.path} label="Copy the full path" />
              </span>,
            ],
            ["SHA-256", <Hash value={content.sha256} />],
            ["Size", formatBytes(content.size)],
            finding.host ? ["Host", <HostLink host={finding.host} />] : null,
            ["Corpus", <CorpusLink name={finding.corpus} />],
            ["First matched", <Time value={finding.first_found} exact />],
          ]}
        />
      </div>
      <div className="finding-section">
        <h3>Matches</h3>
        <MatchList matches={finding.matches} truncated={finding.matches_truncated} />
      </div>
      {finding.datasets.length > 0 && (
        <div className="finding-section">
          <h3>Dataset values</h3>
          <DatasetValues values={finding.datasets} />
        </div>
      )}
      <div className="finding-section">
        <div className="row">
          <h3 className="spacer">Rule</h3>
          <LinkButton to={ruleLink(finding.ruleset, finding.rule)} variant="ghost" size="small">
            Open rule <ArrowRight />
          </LinkButton>
        </div>
        <Facts
          items={[
            [
              "Ruleset",
              <Link
                to={`/rules/${finding.ruleset}`}
              >{`${finding.ruleset}, version ${finding.explanation ? finding.found_in : finding.version}`}</Link>,
            ],
            ...metadata.map(({ name, value }) => [<Text value={name} />, <Text value={value} />] as const),
            ["Finding ID", <Hash value={finding.id} name="finding ID" full />],
          ]}
        />
      </div>
    </>
  );
}
