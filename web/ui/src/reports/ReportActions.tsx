// Keeps a report active, repeats its search, exports it and deletes it.

import { useMutation } from "@tanstack/react-query";
import { Bell, BellOff, Download, Inbox, LoaderCircle, RefreshCw, Trash2 } from "lucide-react";
import { useState } from "react";

import { api, queryClient, type Schemas, tenantUrl, unwrap } from "../api/client";
import { useWorkerDownload } from "../files/workerDownload";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import {
  Button,
  Checkbox,
  ConfirmDialog,
  describe,
  Dialog,
  ErrorNotice,
  IconButton,
  LinkButton,
  Menu,
  toast,
} from "../ui";
import { type Answer, useReportAction } from "./queries";

type Report = Schemas["ReportSummary"];

export function ReportActions({ answer: { report, can_refresh, progress } }: { answer: Answer }) {
  const canChange = useTenant().can("Reports/ChangeReport");
  return (
    <>
      {report.in_inbox && (
        <LinkButton icon={Inbox} to={`/findings?ruleset=${report.name}`}>
          Show findings
        </LinkButton>
      )}
      {canChange && can_refresh && !progress.searching && <RefreshButton report={report} />}
      <ExportMenu report={report} />
      {canChange && (report.active ? <DeactivateButton report={report} /> : <ActivateButton report={report} />)}
      {canChange && <DeleteButton report={report} />}
    </>
  );
}

/** Returns the callbacks that report the outcome of an action. */
function announce(message: string) {
  return { onSuccess: () => toast(message), onError: (error: unknown) => toast(describe(error)) };
}

function RefreshButton({ report }: { report: Report }) {
  const refresh = useReportAction(report.name, (params) =>
    unwrap(api.POST("/tenants/{tenant}/reports/{report}/refresh", { params })),
  );
  return (
    <Button
      icon={RefreshCw}
      busy={refresh.isPending}
      onClick={() => refresh.mutate(undefined, announce("Searching the remaining files"))}
    >
      Search remaining files
    </Button>
  );
}

function ActivateButton({ report }: { report: Report }) {
  const [asking, setAsking] = useState(false);
  const [possible, setPossible] = useState(false);
  const activate = useReportAction(report.name, async ({ path }) => {
    const params = { path, query: { possible } };
    await unwrap(api.POST("/tenants/{tenant}/reports/{report}/activate", { params }));
    toast("The report is active");
  });
  const close = () => setAsking(false);
  const submit = () => activate.isPending || activate.mutate(undefined, { onSuccess: close });
  const footer = (
    <>
      <Button onClick={close}>Cancel</Button>
      <Button type="submit" variant="primary" busy={activate.isPending}>
        Activate
      </Button>
    </>
  );
  return (
    <>
      <Button variant="primary" icon={Bell} onClick={() => setAsking(true)}>
        Keep active
      </Button>
      {asking && (
        <Dialog title="Keep this report active?" onClose={close} onSubmit={submit} footer={footer}>
          <p>Its findings appear in the inbox. New files are checked, and strong matches send alerts.</p>
          <Checkbox label="Also alert on possible matches" checked={possible} onChange={setPossible} />
          <ErrorNotice error={activate.error} />
        </Dialog>
      )}
    </>
  );
}

function DeactivateButton({ report }: { report: Report }) {
  const deactivate = useReportAction(report.name, async (params) => {
    await unwrap(api.POST("/tenants/{tenant}/reports/{report}/deactivate", { params }));
    toast("New files are no longer checked");
  });
  const onError = (error: unknown) => toast(describe(error));
  return (
    <Button icon={BellOff} busy={deactivate.isPending} onClick={() => deactivate.mutate(undefined, { onError })}>
      Deactivate
    </Button>
  );
}

function ExportMenu({ report }: { report: Report }) {
  const { tenant } = useTenant();
  const download = useWorkerDownload();
  const items = ["csv", "json"].map((format) => ({
    label: `Export as ${format.toUpperCase()}`,
    onSelect: () => download.mutate(tenantUrl(tenant, `/reports/${report.name}/export`, { format })),
  }));
  const trigger = <>{download.isPending ? <LoaderCircle className="spin" /> : <Download />} Export</>;
  return <Menu label="Export" items={items} trigger={trigger} />;
}

function DeleteButton({ report: { name, title, in_inbox } }: { report: Report }) {
  const { tenant } = useTenant();
  const go = useGo();
  const [confirming, setConfirming] = useState(false);
  const remove = useMutation({
    mutationFn: () =>
      unwrap(api.DELETE("/tenants/{tenant}/reports/{report}", { params: { path: { tenant, report: name } } })),
    onSuccess: () => {
      queryClient.removeQueries({ queryKey: [tenant, "reports"], exact: true });
      toast(`Deleted ${title}`);
      go("/reports", { replace: true });
    },
  });
  return (
    <>
      <IconButton icon={Trash2} label="Delete" onClick={() => setConfirming(true)} />
      {confirming && (
        <ConfirmDialog
          title="Delete this report?"
          action="Delete report"
          request={remove}
          onConfirm={() => remove.mutate()}
          onClose={() => setConfirming(false)}
        >
          Its indicators and results are deleted{in_inbox && ", and it sends no more alerts"}. Export it first to keep a
          copy. Findings that are in progress, assigned or with a note stay open.
        </ConfirmDialog>
      )}
    </>
  );
}
