// Answers for one report: are we affected, where, and since when?

import "./reports.css";

import { useSteps } from "../find/steps";
import { Gaps } from "../find/Verdict";
import { HostLink } from "../hosts/HostLink";
import { formatCount, plural } from "../lib/format";
import { Card, Page, Query, Text, Time } from "../ui";
import { Headline } from "./Headline";
import { Notes } from "./Indicator";
import { type Answer, useAnswer } from "./queries";
import { ReportActions } from "./ReportActions";
import { ActiveBadge } from "./ReportsPage";
import { ResultTable } from "./ResultTable";
import { SearchProgress } from "./SearchProgress";

const FIRST_HOSTS = 10;

export function ReportPage({ name }: { name: string }) {
  const { query, progress } = useAnswer(name);
  const report = query.data?.report;
  return (
    <Page
      title={report?.title ?? "Report"}
      crumbs={[{ label: "Reports", to: "/reports" }]}
      meta={report && <ActiveBadge active={report.active} />}
      actions={query.data && <ReportActions answer={query.data} />}
    >
      <Query query={query}>
        {(answer) => (
          <>
            <Headline answer={answer} />
            <SearchProgress name={name} progress={progress ?? answer.progress} />
            <Gaps gaps={answer.gaps} />
            <Notes notes={answer.notes} />
            {answer.hosts.length > 0 && <Hosts answer={answer} />}
            <ResultTable answer={answer} />
            <Origin answer={answer} />
          </>
        )}
      </Query>
    </Page>
  );
}

function Hosts({ answer: { hosts } }: { answer: Answer }) {
  const { shown, more } = useSteps(hosts, FIRST_HOSTS);
  return (
    <Card title="Affected hosts" actions={<span className="muted num">{plural(hosts.length, "host")}</span>} flush>
      <table className="table" aria-label="Affected hosts">
        <thead>
          <tr>
            <th className="fill">Host</th>
            <th className="num">Indicators</th>
            <th className="num">Files</th>
            <th className="num">File first seen</th>
            <th className="num">File modified</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ name, indicators, places, first_seen, first_modified }) => (
            <tr key={name}>
              <th scope="row" className="fill">
                <HostLink host={name} />
              </th>
              <td className="num">{formatCount(indicators)}</td>
              <td className="num">{formatCount(places)}</td>
              <td className="num muted">
                <Time value={first_seen} exact />
              </td>
              <td className="num muted">
                <Time value={first_modified} exact />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {more}
    </Card>
  );
}

function Origin({ answer: { report } }: { answer: Answer }) {
  return (
    <p className="muted small">
      Added by <Text value={report.created_by} /> on <Time value={report.created_at} exact />, for{" "}
      {report.corpora.length > 0 ? report.corpora.join(", ") : "all corpora"}.{" "}
      {report.active
        ? "New files are checked, and their matches send alerts."
        : "It sends no alerts unless it is kept active."}
    </p>
  );
}
