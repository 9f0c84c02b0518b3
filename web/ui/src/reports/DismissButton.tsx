// Dismisses an indicator or one of its hits, or undoes that.

import { api, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice } from "../ui";
import { useReportAction } from "./queries";

interface DismissButtonProps {
  report: string;
  result: Schemas["IndicatorResult"];
  /** Default: all of the indicator's hits, also future ones. */
  place?: Schemas["ReportPlace"];
}

export function DismissButton({ report, result, place }: DismissButtonProps) {
  const { can } = useTenant();
  const undo = (place ?? result).dismissed;
  const change = useReportAction(report, (params) => {
    const body = { indicator: result.id, path: place?.path, member: place?.member, undo };
    return unwrap(api.POST("/tenants/{tenant}/reports/{report}/dismiss", { params, body }));
  });
  if (!can(undo ? "Policy/DeleteSuppression" : "Policy/PutSuppression")) return null;
  return (
    <div className="report-dismiss">
      <Button size="small" busy={change.isPending} onClick={() => change.mutate()}>
        {undo ? "Undo" : "Dismiss"}
      </Button>
      <ErrorNotice error={change.error} />
    </div>
  );
}
