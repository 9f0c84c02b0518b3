// Dismisses an indicator or one of its hits, or undoes that.

import { api, type Schemas, unwrap } from "../api/client";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, toast } from "../ui";
import { indicatorName } from "./Indicator";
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
  const change = useReportAction(report, async (params) => {
    const body = { indicator: result.id, path: place?.path, member: place?.member, undo };
    await unwrap(api.POST("/tenants/{tenant}/reports/{report}/dismiss", { params, body }));
    // The row moves, and another one takes its place under the pointer.
    if (!place) toast(`${undo ? "Restored" : "Dismissed"} ${visible(indicatorName(result))}`);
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
