// Takes a new report, and lists the earlier ones.

import "./reports.css";

import { useQuery } from "@tanstack/react-query";
import { FileSearch, FileUp } from "lucide-react";
import { type ClipboardEvent, useRef } from "react";

import type { Schemas } from "../api/client";
import { useSteps } from "../find/steps";
import { VerdictBadge } from "../find/Verdict";
import { formatCount } from "../lib/format";
import { useFileDrop } from "../rules/drop";
import { useTenant } from "../session/tenant";
import { Badge, Button, Card, EmptyState, ErrorNotice, Field, Link, Page, Query, Table, Text, Time } from "../ui";
import { OutcomeBadge } from "./grades";
import { reportPage, reportsQuery } from "./queries";
import { useExtraction, usePastedText } from "./review";

export function ReportsPage() {
  const { tenant, can } = useTenant();
  const query = useQuery(reportsQuery(tenant));
  const extraction = useExtraction();
  const drop = useFileDrop(extraction.read);
  const canCreate = can("Reports/PutReport");
  return (
    <Page title="Reports" flush>
      {/* The whole page accepts a drop, because the browser would open a file that misses the target. */}
      <div className="page-body reports" {...(canCreate ? drop : {})}>
        <div className="page-content stack">
          {canCreate && <ReportForm {...extraction} />}
          <Card title="Checked reports" flush>
            <Query query={query}>{(reports) => <ReportTable reports={reports} />}</Query>
          </Card>
        </div>
      </div>
    </Page>
  );
}

function ReportForm({ read, request }: ReturnType<typeof useExtraction>) {
  const picker = useRef<HTMLInputElement>(null);
  const [text = "", setText] = usePastedText();

  /** Reads a pasted file, or a text that replaces the field's whole content. */
  function onPaste(event: ClipboardEvent<HTMLTextAreaElement>) {
    const { clipboardData, currentTarget: field } = event;
    // Spreadsheets copy a picture of the cells together with their text.
    const pasted = clipboardData.getData("text");
    const replacesAll = field.selectionEnd - field.selectionStart === field.value.length;
    if (pasted.trim() ? !replacesAll : clipboardData.files.length === 0) return;
    event.preventDefault();
    if (pasted.trim()) setText(pasted);
    read(pasted.trim() ? pasted : [...clipboardData.files]);
  }

  return (
    <form
      className="report-form stack"
      aria-label="New report"
      onSubmit={(event) => {
        event.preventDefault();
        read(text);
      }}
    >
      <Field
        label="Paste a threat report, or drop it here as a file"
        hint="Text, CSV, XLSX, PDF, HTML, e-mail, STIX 2 or MISP JSON, also compressed. You review its indicators before anything is searched."
      >
        <textarea
          required
          className="mono"
          rows={5}
          spellCheck={false}
          placeholder="Hashes, domains, IP addresses, URLs, file names and YARA rules, also defanged"
          value={text}
          onChange={(event) => setText(event.target.value || undefined)}
          onPaste={onPaste}
        />
      </Field>
      <ErrorNotice error={request.error} />
      <div className="row wrap">
        <Button type="submit" variant="primary" busy={request.isPending}>
          Read the text
        </Button>
        <Button icon={FileUp} onClick={() => picker.current?.click()}>
          Choose a file…
        </Button>
        <span className="muted" role="status">
          {request.isPending && "Reading the report…"}
        </span>
      </div>
      <input
        ref={picker}
        type="file"
        hidden
        onChange={({ target }) => {
          if (target.files?.length) read([...target.files]);
          target.value = "";
        }}
      />
    </form>
  );
}

function ReportTable({ reports }: { reports: Schemas["ReportSummary"][] }) {
  const { shown, more } = useSteps(reports);
  if (reports.length === 0) {
    return (
      <EmptyState icon={FileSearch} title="No reports yet">
        A report shows which of its indicators are in your files, on which hosts, and since when.
      </EmptyState>
    );
  }
  return (
    <>
      <Table className="table-links" aria-label="Reports">
        <thead>
          <tr>
            <th className="fill">Title</th>
            <th>Result</th>
            <th className="num">Affected hosts</th>
            <th>State</th>
            <th className="num">Indicators</th>
            <th>Added by</th>
            <th className="num">Added</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ name, title, verdict, grade, affected_hosts, active, indicators, created_by, created_at }) => (
            <tr key={name}>
              <th scope="row" className="fill">
                <Link className="row-link" to={reportPage(name)}>
                  <Text value={title} truncate />
                </Link>
              </th>
              <td>
                {grade ? <OutcomeBadge grade={grade} /> : verdict && <VerdictBadge verdict={verdict} />}
                {!verdict && <span className="muted">Open to check</span>}
              </td>
              <td className="num">{affected_hosts ? formatCount(affected_hosts) : <span className="muted">–</span>}</td>
              <td>
                <ActiveBadge active={active} />
              </td>
              <td className="num">{formatCount(indicators)}</td>
              <td className="muted">
                <Text value={created_by} />
              </td>
              <td className="num muted">
                <Time value={created_at} />
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
      {more}
    </>
  );
}

export function ActiveBadge({ active }: { active: boolean }) {
  return (
    <Badge tone={active ? "success" : "neutral"} dot>
      {active ? "Active" : "Not active"}
    </Badge>
  );
}
