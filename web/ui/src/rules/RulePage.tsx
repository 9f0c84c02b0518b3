// One rule: its findings, its overrides, and the source and cost of each of its definitions.

import "./rules.css";

import { useQuery } from "@tanstack/react-query";
import { Pencil, SlidersHorizontal } from "lucide-react";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { DiffView } from "../editor/lazy";
import { Coverage } from "../findings/Coverage";
import { formatCount, formatDuration, formatPercent, plural } from "../lib/format";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Badge, Button, Card, LinkButton, Notice, Page, Query, Stat, Text } from "../ui";
import { editorLink } from "./links";
import { OverrideDialog } from "./OverrideDialog";
import { OverrideEffect, OverrideTable } from "./OverrideList";
import { overrideFor } from "./overrides";
import { ruleQuery } from "./queries";
import { RuleFindings } from "./RuleFindings";

type Report = Schemas["RuleReport"];
type Definition = Schemas["RuleDefinition"];

/** The number of definitions that are shown at first. A name can repeat in hundreds of files. */
const FIRST_DEFINITIONS = 5;

export function RulePage({ name, rule }: { name: string; rule: string }) {
  const { tenant, can } = useTenant();
  const query = useQuery(ruleQuery(tenant, name, rule));
  const [overriding, setOverriding] = useState<{ namespace?: string }>();
  const report = query.data;
  const only = report?.definitions.length === 1 ? report.definitions[0] : undefined;

  const crumbs = [
    { label: "Rules", to: "/rules" },
    { label: name, to: `/rules/${encodeURIComponent(name)}` },
  ];
  const meta = report && only && <DefinitionBadges report={report} definition={only} />;
  const actions = report && can("Policy/SetOverrides") && (
    <Button icon={SlidersHorizontal} onClick={() => setOverriding({ namespace: only?.namespace })}>
      {report.overrides.length > 0 ? "Change override" : "Disable or override"}
    </Button>
  );
  return (
    <Page title={rule} crumbs={crumbs} meta={meta} actions={actions}>
      <Query query={query}>
        {(report) => (
          <>
            <Coverage coverage={report.coverage} />
            <Stats report={report} />
            {report.overrides.length > 0 && (
              <Card title="Overrides" flush>
                <OverrideTable ruleset={name} overrides={report.overrides} />
              </Card>
            )}
            <Definitions report={report} onOverride={(namespace) => setOverriding({ namespace })} />
            <RuleFindings ruleset={name} rule={rule} />
          </>
        )}
      </Query>
      {overriding && (
        <OverrideDialog ruleset={name} rule={rule} {...overriding} onClose={() => setOverriding(undefined)} />
      )}
    </Page>
  );
}

function Stats({ report: { findings, suppressed, definitions } }: { report: Report }) {
  const closed = findings.resolved + findings.false_positive;
  const share = findings.false_positive_share;
  const costs = definitions.flatMap(({ cost }) => cost ?? []);
  const costShare = costs.reduce((sum, cost) => sum + cost.share, 0);
  return (
    <div className="stats">
      <Stat label="Findings" value={formatCount(findings.total)} hint={`${formatCount(suppressed)} suppressed`} />
      <Stat label="Open" value={formatCount(findings.open)} hint="in the inbox" />
      <Stat
        label="False positives"
        value={share === null ? "–" : formatPercent(share)}
        hint={
          share === null
            ? "No finding is closed yet"
            : `${formatCount(findings.false_positive)} of ${plural(closed, "closed finding")}`
        }
      />
      <Stat
        label="Cost"
        value={costs.length > 0 ? formatPercent(costShare) : "–"}
        hint={costs.length > 0 ? "of the ruleset's engine time" : "No cost is recorded"}
      />
    </div>
  );
}

interface DefinitionsProps {
  report: Report;
  onOverride: (namespace: string) => void;
}

function Definitions({ report, onOverride }: DefinitionsProps) {
  const [count, setCount] = useState(FIRST_DEFINITIONS);
  const { definitions, ruleset, version } = report;
  if (definitions.length === 0) {
    const versions = (
      <LinkButton size="small" to={`/rules/${ruleset}?tab=versions`}>
        Show versions
      </LinkButton>
    );
    return (
      <Notice action={versions}>
        Version {version} of {ruleset} no longer has this rule.
      </Notice>
    );
  }
  return (
    <>
      {definitions.length > 1 && (
        <Notice>
          {formatCount(definitions.length)} files have a rule with this name. The numbers above cover all of them.
        </Notice>
      )}
      {definitions.slice(0, count).map((definition) => (
        <DefinitionCard key={definition.file} report={report} definition={definition} onOverride={onOverride} />
      ))}
      {definitions.length > count && <Button onClick={() => setCount(count * 2)}>Show more files</Button>}
    </>
  );
}

function DefinitionCard({ report, definition, onOverride }: DefinitionsProps & { definition: Definition }) {
  const { can } = useTenant();
  const { file, namespace, line, source, cost } = definition;
  const ambiguous = report.definitions.length > 1;
  const actions = (
    <>
      {ambiguous && <DefinitionBadges report={report} definition={definition} />}
      {ambiguous && can("Policy/SetOverrides") && (
        <Button size="small" icon={SlidersHorizontal} onClick={() => onOverride(namespace)}>
          Override in this file
        </Button>
      )}
      {can("Scan/PutRuleset") && (
        <LinkButton size="small" icon={Pencil} to={editorLink(report.ruleset, file, line, report.name)}>
          Edit
        </LinkButton>
      )}
    </>
  );
  return (
    <Card title={<Text value={`${file}:${line}`} />} actions={actions} flush>
      {cost && (
        <p className="rules-caption muted">
          Ran on {formatCount(cost.ran)} of {plural(cost.files, "scanned file")} in {formatDuration(cost.time_ns / 1e9)}
          , including the rules that it depends on.
        </p>
      )}
      <div className="rules-source">
        <DiffView label={`Rule in ${visible(file)}`} before={undefined} after={source} firstLine={line} />
      </div>
    </Card>
  );
}

function DefinitionBadges({ report, definition }: { report: Report; definition: Definition }) {
  return (
    <>
      {definition.private && <Badge>Private</Badge>}
      <OverrideEffect override={overrideFor(report.overrides, definition.namespace)} />
    </>
  );
}
