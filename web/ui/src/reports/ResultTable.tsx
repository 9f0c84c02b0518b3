// Lists the indicators of a report, each with its verdict, files, hosts and first time.

import { SearchX } from "lucide-react";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { useSteps } from "../find/steps";
import { VERDICT_NAMES } from "../find/Verdict";
import { formatCount } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { Badge, Card, describe, EmptyState, SearchInput, Segmented, Table, Text, Time } from "../ui";
import { DismissButton } from "./DismissButton";
import { GRADE_NAMES, ResultBadge, WEAK_GRADES } from "./grades";
import { HitsDialog, HitSummary } from "./Hits";
import { hasText, IndicatorName, KIND_NAMES } from "./Indicator";
import type { Answer } from "./queries";

type Result = Schemas["IndicatorResult"];
type Row = Result | Schemas["ReportIndicator"];

export function ResultTable({ answer: { report, indicators, excluded } }: { answer: Answer }) {
  const [openedId, setOpenedId] = useState<number>();
  const opened = indicators.find(({ id }) => id === openedId);
  const [params, update] = useUrlParams();
  const text = params.get("q") ?? "";
  const viewOf = (value: string, name: string, rows: Row[]) => ({
    value,
    label: `${name} (${formatCount(rows.length)})`,
    rows,
  });
  const all = viewOf("", "All", indicators);
  const graded = (grade: Result["grade"]) => indicators.filter((result) => result.grade === grade);
  const weak = WEAK_GRADES.map((grade) => viewOf(grade, GRADE_NAMES[grade], graded(grade)));
  const views = [
    all,
    viewOf("seen", VERDICT_NAMES.seen, graded("strong")),
    ...weak.filter(({ rows }) => rows.length > 0),
    ...(["unknown", "not_seen"] as const).map((verdict) =>
      viewOf(
        verdict,
        VERDICT_NAMES[verdict],
        indicators.filter((result) => result.verdict === verdict),
      ),
    ),
    viewOf("left_out", "Left out", excluded),
  ];
  const view = views.find(({ value }) => value === params.get("show")) ?? all;
  return (
    <Card title="Indicators" flush>
      <div className="toolbar">
        <Segmented
          label="Show"
          value={view.value}
          options={views}
          onChange={(show) => update({ show }, { replace: true })}
        />
        <SearchInput label="Filter indicators" value={text} onChange={(q) => update({ q }, { replace: true })} />
      </div>
      <Rows
        key={`${view.value} ${text}`}
        rows={view.rows.filter((row) => hasText(row, text))}
        report={report.name}
        onOpen={setOpenedId}
      />
      {opened && <HitsDialog report={report.name} result={opened} onClose={() => setOpenedId(undefined)} />}
    </Card>
  );
}

function Rows({ rows, report, onOpen }: { rows: Row[]; report: string; onOpen: (id: number) => void }) {
  const { shown, more } = useSteps(rows);
  if (rows.length === 0) return <EmptyState icon={SearchX} title="No indicator matches these filters" />;
  return (
    <>
      <Table className="report-results" aria-label="Indicators">
        <thead>
          <tr>
            <th className="fill">Indicator</th>
            <th>Type</th>
            <th>Result</th>
            <th className="fill">Hosts and files</th>
            <th className="num">File first seen</th>
            <th>
              <span className="sr-only">Actions</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {shown.map((row) => (
            <tr key={`${row.kind} ${row.value}`}>
              <th scope="row" className="fill">
                <IndicatorName indicator={row} />
                <Directories directories={row.directories} />
              </th>
              <td className="muted">{KIND_NAMES[row.kind]}</td>
              <td>{"verdict" in row ? <ResultBadge result={row} /> : <Badge>Left out</Badge>}</td>
              <td className="fill">
                {"verdict" in row && row.verdict === "seen" ? (
                  <HitSummary result={row} onOpen={() => onOpen(row.id)} />
                ) : (
                  <Reason text={"verdict" in row ? row.reason : row.excluded} />
                )}
              </td>
              <td className="num muted">
                {"verdict" in row && row.verdict === "seen" && <Time value={row.first_seen} exact />}
              </td>
              <td>
                {"verdict" in row && (row.verdict === "seen" || row.dismissed) && (
                  <DismissButton report={report} result={row} />
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
      {more}
    </>
  );
}

function Directories({ directories }: { directories: string[] | undefined }) {
  if (!directories?.length) return null;
  return (
    <div className="report-reason muted">
      <Text value={`Listed in ${directories.join(", ")}`} />
    </div>
  );
}

function Reason({ text }: { text: string | null | undefined }) {
  if (!text) return null;
  return (
    <div className="report-reason muted">
      <Text value={describe(text)} />
    </div>
  );
}
