// Shows the workers, members, cells, datasets and background jobs that serve the tenant.

import "./cluster.css";

import type { ReactNode } from "react";

import type { Schemas } from "../api/client";
import { CorpusLinks } from "../corpora/CorpusLink";
import { formatCount, plural } from "../lib/format";
import { Badge, Card, Text, Time, type Tone } from "../ui";

const ROLES = { leader: "Leader", follower: "Follower", learner: "Learner" };

interface Item {
  name: string;
  tone: Tone;
  detail: ReactNode;
  problems?: string[];
}

export function ClusterCards({ overview }: { overview: Schemas["Overview"] }) {
  const { workers, members, cells, datasets, jobs } = overview;
  const failingFirst = [...jobs.filter(({ error }) => error), ...jobs.filter(({ error }) => !error)];
  return (
    <>
      <div className="cluster-cards">
        <StatusCard title="Workers" items={workers.map(workerItem)} empty="No worker is connected." />
        {members && <StatusCard title="Members" items={members.map(memberItem)} empty="The cluster has no members." />}
        {cells && <StatusCard title="Cells" items={cells.map(cellItem)} empty="The site has no cells." />}
        <StatusCard
          title="Datasets"
          items={datasets.map(datasetItem)}
          empty="No corpus enriches its findings with a dataset."
        />
      </div>
      <StatusCard
        title="Background jobs"
        items={failingFirst.map(jobItem)}
        empty="The leader does not report its jobs."
      />
    </>
  );
}

function workerItem({ name, jobs, files_per_second }: Schemas["OverviewWorker"]): Item {
  const detail = jobs > 0 ? `${plural(jobs, "job")} · ${formatCount(files_per_second)} files/s` : "Idle";
  return { name, tone: "success", detail };
}

function memberItem({ address, role, healthy, lag }: Schemas["OverviewMember"]): Item {
  // A healthy follower is often a few entries behind.
  const behind = lag && lag > 100 ? ` · ${plural(lag, "entry", "entries")} behind` : "";
  return {
    name: address,
    tone: healthy ? "success" : "danger",
    detail: role === "leader" ? <Badge tone="accent">Leader</Badge> : ROLES[role] + behind,
    problems: healthy ? [] : ["Not responding"],
  };
}

function cellItem({ name, kind, error, tenants }: Schemas["OverviewCell"]): Item {
  const detail = `${plural(tenants.length, "tenant")} · ${kind}`;
  return { name, tone: error ? "danger" : "success", detail, problems: error ? [error] : [] };
}

function datasetItem({ name, corpora, warnings }: Schemas["OverviewDataset"]): Item {
  return {
    name,
    tone: warnings.length > 0 ? "warning" : "success",
    detail: <CorpusLinks names={corpora} />,
    problems: warnings,
  };
}

function jobItem({ name, cell, last_success_at, failures, error }: Schemas["BackgroundJob"]): Item {
  const detail = (
    <>
      {failures > 0 && `${plural(failures, "failure")} · `}
      {last_success_at ? (
        <>
          OK <Time value={last_success_at} />
        </>
      ) : (
        "No success yet"
      )}
    </>
  );
  return {
    name: cell ? `${cell}/${name}` : name,
    tone: error ? "danger" : "success",
    detail,
    problems: error ? [error] : [],
  };
}

function StatusCard({ title, items, empty }: { title: string; items: Item[]; empty: string }) {
  return (
    <Card title={title} actions={<span className="cluster-count muted num">{formatCount(items.length)}</span>} flush>
      {items.length === 0 ? (
        <p className="card-body muted">{empty}</p>
      ) : (
        <ul className="cluster-status" tabIndex={items.length > 4 ? 0 : undefined}>
          {items.map(({ name, tone, detail, problems }, index) => (
            <li key={index} className={`tone-${tone}`}>
              <div className="row">
                <span className="dot" />
                <Text value={name} truncate />
                <span className="cluster-detail muted small num truncate">{detail}</span>
              </div>
              {problems?.map((problem) => (
                <p key={problem} className="small">
                  <Text value={problem} />
                </p>
              ))}
            </li>
          ))}
        </ul>
      )}
    </Card>
  );
}
