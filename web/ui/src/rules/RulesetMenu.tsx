// Pauses, resumes and retires a ruleset, sets its default severity, and discards its draft.

import { useMutation, useQueryClient } from "@tanstack/react-query";
import { Archive, Ellipsis, Inbox, Pause, Play, Radar, SignalHigh, Undo2 } from "lucide-react";
import { useState } from "react";

import { api, unwrap } from "../api/client";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { ConfirmDialog, Menu, toast } from "../ui";
import { DefaultSeverityDialog } from "./DefaultSeverity";
import type { Ruleset } from "./queries";
import type { Workspace } from "./workspace";

const DONE = { active: "Resumed", paused: "Paused", retired: "Retired" };

export function RulesetMenu({ ruleset, workspace }: { ruleset: Ruleset | undefined; workspace: Workspace }) {
  const { name } = workspace;
  const { tenant, can } = useTenant();
  const client = useQueryClient();
  const go = useGo();
  const [confirming, setConfirming] = useState<"retire" | "discard" | "severity">();
  const close = () => setConfirming(undefined);

  const setState = useMutation({
    mutationFn: (state: Ruleset["state"]) =>
      unwrap(api.PATCH("/tenants/{tenant}/rulesets/{name}", { params: { path: { tenant, name } }, body: { state } })),
    onSuccess: async ({ state }) => {
      await client.invalidateQueries({ queryKey: [tenant, "rulesets"] });
      toast(`${DONE[state]} ${name}`);
      close();
    },
    onError: (error, state) => state !== "retired" && toast(error.message),
  });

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
      {confirming === "retire" && (
        <ConfirmDialog
          title={`Retire ${name}?`}
          action="Retire"
          request={setState}
          onConfirm={() => setState.mutate("retired")}
          onClose={close}
        >
          Its hunts end, and new files are no longer scanned with its rules. Deploying it again reactivates it.
        </ConfirmDialog>
      )}
      {confirming === "discard" && (
        <ConfirmDialog title="Discard your draft?" action="Discard draft" onConfirm={discard} onClose={close}>
          The changes that you have not deployed will be lost.
        </ConfirmDialog>
      )}
    </>
  );
}
