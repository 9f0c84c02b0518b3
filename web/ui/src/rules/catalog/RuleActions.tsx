// The actions on the selected rules.

import "./catalog.css";

import { useMutation } from "@tanstack/react-query";
import { Ban, CircleCheck, Copy, SlidersHorizontal, X } from "lucide-react";
import { useState } from "react";

import { formatCount } from "../../lib/format";
import { useTenant } from "../../session/tenant";
import { Button, ErrorNotice, IconButton } from "../../ui";
import { ChangeRulesDialog, type RuleChange } from "./ChangeRulesDialog";
import { CopyRulesDialog } from "./CopyRulesDialog";
import { fetchSelectable, MAX_SELECTED, type RuleFilter } from "./list";
import type { Selection } from "./selection";

interface RuleActionsProps {
  selection: Selection;
  filter: RuleFilter;
  /** The number of rules that match the filter. */
  total: number;
}

export function RuleActions({ selection, filter, total }: RuleActionsProps) {
  const { tenant } = useTenant();
  const [dialog, setDialog] = useState<RuleChange | "copy">();
  const selectAll = useMutation({ mutationFn: () => fetchSelectable(tenant, filter) });
  const { rules } = selection;
  const close = () => setDialog(undefined);
  const clear = () => selection.replace([]);
  return (
    <div className="catalog-actions stack">
      <ErrorNotice error={selectAll.error} />
      <div className="row wrap" role="group" aria-label="Selection">
        <IconButton icon={X} label="Clear the selection" onClick={clear} />
        <strong className="num">{formatCount(rules.length)} selected</strong>
        {rules.length < Math.min(total, MAX_SELECTED) && (
          <button
            type="button"
            className="link"
            disabled={selectAll.isPending}
            onClick={() => selectAll.mutate(undefined, { onSuccess: selection.replace })}
          >
            {total > MAX_SELECTED
              ? `Select the first ${formatCount(MAX_SELECTED)} of ${formatCount(total)}`
              : `Select all ${formatCount(total)} that match`}
          </button>
        )}
        <span className="spacer" />
        <Button size="small" icon={Ban} onClick={() => setDialog("disable")}>
          Disable…
        </Button>
        <Button size="small" icon={CircleCheck} onClick={() => setDialog("enable")}>
          Enable…
        </Button>
        <Button size="small" icon={SlidersHorizontal} onClick={() => setDialog("severity")}>
          Set severity…
        </Button>
        <Button size="small" icon={Copy} onClick={() => setDialog("copy")}>
          Copy to draft…
        </Button>
      </div>
      {dialog === "copy" && <CopyRulesDialog rules={rules} onClose={close} />}
      {dialog && dialog !== "copy" && (
        <ChangeRulesDialog change={dialog} rules={rules} onClose={close} onDone={clear} />
      )}
    </div>
  );
}
