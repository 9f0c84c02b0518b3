// Pauses, resumes and retires a ruleset, sets its default severity, and discards its draft.

import { Archive, Ellipsis, Inbox, Pause, Play, Radar, SignalHigh, Undo2 } from "lucide-react";
import { useState } from "react";

import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { ConfirmDialog, Menu } from "../ui";
import { DefaultSeverityDialog } from "./DefaultSeverity";
import type { Ruleset } from "./queries";
import { RetireDialog } from "./RetireDialog";
import { useSetState } from "./retirement";
import type { Workspace } from "./workspace";

export function RulesetMenu({ ruleset, workspace }: { ruleset: Ruleset | undefined; workspace: Workspace }) {
  const { name } = workspace;
  const { can } = useTenant();
  const go = useGo();
  const [confirming, setConfirming] = useState<"retire" | "discard" | "severity">();
  const close = () => setConfirming(undefined);
  const setState = useSetState(name);

  function discard() {
    workspace.discard();
    close();
    if (!ruleset) go("/rules", { replace: true });
  }

  const state = ruleset?.state;
  const items = [
    ruleset && { label: "Show hunts", icon: Radar, onSelect: () => go(`/hunts?ruleset=${name}`) },
    ruleset && { label: "Show findings", icon: Inbox, onSelect: () => go(`/findings?ruleset=${name}`) },
    can("Policy/SetDefaultSeverity") && {
      label: "Default severity",
      icon: SignalHigh,
      onSelect: () => setConfirming("severity"),
    },
    state === "active" && { label: "Pause", icon: Pause, onSelect: () => setState.mutate("paused") },
    state === "paused" && { label: "Resume", icon: Play, onSelect: () => setState.mutate("active") },
    state && state !== "retired" && { label: "Retire", icon: Archive, onSelect: () => setConfirming("retire") },
    workspace.changed && { label: "Discard draft", icon: Undo2, onSelect: () => setConfirming("discard") },
  ].flatMap((item) => item || []);

  return (
    <>
      <Menu label="Ruleset actions" trigger={<Ellipsis />} items={items} />
      {confirming === "severity" && <DefaultSeverityDialog ruleset={name} onClose={close} />}
      {confirming === "retire" && <RetireDialog name={name} onClose={close} />}
      {confirming === "discard" && (
        <ConfirmDialog title="Discard your draft?" action="Discard draft" onConfirm={discard} onClose={close}>
          The changes that you have not deployed will be lost.
        </ConfirmDialog>
      )}
    </>
  );
}
