// Disables or enables the selected rules, or sets their severity.

import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import { api, type Schemas, unwrap } from "../../api/client";
import { formatCount, plural } from "../../lib/format";
import { useTenant } from "../../session/tenant";
import { Button, describe, Dialog, ErrorNotice, Field, Notice, Text, toast } from "../../ui";
import { DISABLED_HINT, MAX_REASON_CHARS, reloadOverridden } from "../overrides";
import { LEVELS, type Rule, selectorOf } from "./list";

export type RuleChange = "disable" | "enable" | "severity";
type Level = Schemas["SeverityLevel"];

const MAX_NAMED_RULES = 5;
const TEXTS = {
  disable: { verb: "Disable", done: "Disabled", hint: DISABLED_HINT },
  enable: { verb: "Enable", done: "Enabled", hint: "An enabled rule runs on all files, and its new findings alert." },
  severity: {
    verb: "Set the severity of",
    done: "Changed the severity of",
    hint: "The level applies at once, also to existing findings. It survives new versions and feed updates.",
  },
};

interface ChangeRulesDialogProps {
  change: RuleChange;
  rules: Rule[];
  onClose: () => void;
  /** Called if every rule now has the setting. */
  onDone: () => void;
}

export function ChangeRulesDialog({ change, rules, onClose, onDone }: ChangeRulesDialogProps) {
  const { tenant } = useTenant();
  const [level, setLevel] = useState<Level | "">("high");
  const [reason, setReason] = useState("");
  const severity = (change === "severity" && level) || undefined;
  const action = change !== "severity" ? change : severity ? "set_severity" : "reset_severity";
  const needsReason = action === "disable" || action === "set_severity";
  const save = useMutation({
    mutationFn: () => {
      const body: Schemas["ChangeRules"] = { rules: rules.map(selectorOf), action, severity, reason };
      return unwrap(api.POST("/tenants/{tenant}/rules/overrides", { params: { path: { tenant } }, body }));
    },
    onSettled: () => reloadOverridden(tenant),
  });
  const { verb, done, hint } = TEXTS[change];

  function onSuccess({ changed, unchanged, failed }: Schemas["ChangedRules"]) {
    if (failed.length > 0) return;
    toast(`${done} ${plural(changed, "rule")}${unchanged > 0 ? `; ${formatCount(unchanged)} needed no change` : ""}`);
    onDone();
  }

  const title = `${verb} ${plural(rules.length, "rule")}`;
  const submit = () => save.isPending || save.mutate(undefined, { onSuccess });
  const close = () => save.isPending || onClose();
  const footer = (
    <>
      <Button onClick={close}>{save.data ? "Close" : "Cancel"}</Button>
      <Button type="submit" variant="primary" busy={save.isPending}>
        {change === "severity" ? "Set severity" : verb}
      </Button>
    </>
  );
  const open = rules.reduce((sum, rule) => sum + (rule.findings?.open ?? 0), 0);
  return (
    <Dialog title={title} onClose={close} onSubmit={submit} footer={footer}>
      <p>
        <Text value={nameSome(rules.map(({ name }) => name))} /> in{" "}
        <Text value={nameSome([...new Set(rules.map(({ ruleset }) => ruleset))])} />.
      </p>
      <p className="muted">{hint}</p>
      {change === "disable" && open > 0 && (
        <Notice tone="warning">This takes {plural(open, "open finding")} out of the inbox.</Notice>
      )}
      {change === "severity" && (
        <Field label="Severity">
          <select value={level} onChange={({ target }) => setLevel(target.value as Level | "")}>
            {LEVELS.map((value) => (
              <option key={value} value={value}>
                {value.replace(/^./, (letter) => letter.toUpperCase())}
              </option>
            ))}
            <option value="">Remove the override</option>
          </select>
        </Field>
      )}
      {needsReason && (
        <Field label="Reason">
          <textarea
            rows={2}
            required
            maxLength={MAX_REASON_CHARS}
            value={reason}
            onChange={({ target }) => setReason(target.value)}
          />
        </Field>
      )}
      {save.data && <Failures result={save.data} />}
      <ErrorNotice error={save.error} />
    </Dialog>
  );
}

function Failures({ result: { changed, failed } }: { result: Schemas["ChangedRules"] }) {
  if (failed.length === 0) return null;
  const byMessage = new Map<string, string[]>();
  for (const { rule, message } of failed) byMessage.set(message, [...(byMessage.get(message) ?? []), rule.name]);
  return (
    <Notice
      tone="danger"
      title={`Changed ${plural(changed, "rule")}, but failed to change ${formatCount(failed.length)}`}
    >
      {[...byMessage].map(([message, names]) => (
        <p key={message}>
          {nameSome(names)}: {describe(message)}
        </p>
      ))}
    </Notice>
  );
}

/** Lists the first names, and counts the others. */
export function nameSome(names: string[]): string {
  const more = names.length - MAX_NAMED_RULES;
  return names.slice(0, MAX_NAMED_RULES).join(", ") + (more > 0 ? ` and ${formatCount(more)} more` : "");
}
