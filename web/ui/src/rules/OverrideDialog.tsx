// Disables a rule or replaces its severity.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { useForm } from "../lib/form";
import { formatCount } from "../lib/format";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, Dialog, ErrorNotice, ErrorState, Field, Loading, Notice, Text, toast } from "../ui";
import {
  DISABLED_HINT,
  MAX_REASON_CHARS,
  type Override,
  overrideFor,
  overridesQuery,
  useSetOverride,
} from "./overrides";
import { ruleSearchQuery } from "./queries";

type Level = Schemas["SeverityLevel"];

const LEVELS: Record<Level, string> = {
  informational: "Informational",
  low: "Low",
  medium: "Medium",
  high: "High",
  critical: "Critical",
};

interface OverrideDialogProps {
  ruleset: string;
  rule: string;
  /** The rule's file. The override is limited to it only if the name is ambiguous, or if it has its own override. */
  namespace?: string;
  onClose: () => void;
}

export function OverrideDialog(props: OverrideDialogProps) {
  const { ruleset, rule, namespace, onClose } = props;
  const { tenant } = useTenant();
  const overrides = useQuery(overridesQuery(tenant, ruleset));
  const found = useQuery(ruleSearchQuery(tenant, { q: rule, ruleset }));

  // Saving replaces the whole override, so the form must not start from a cached one.
  if (!overrides.data || !overrides.isFetchedAfterMount || !found.isFetchedAfterMount) {
    return (
      <Dialog title={`Override ${rule}`} onClose={onClose}>
        {overrides.error ? <ErrorState error={overrides.error} onRetry={overrides.refetch} /> : <Loading />}
      </Dialog>
    );
  }
  const names = found.data?.warnings.length === 0 ? found.data.items : undefined;
  return (
    <OverrideForm
      key={namespace}
      {...props}
      overrides={overrides.data.filter((other) => other.rule === rule)}
      definitions={names?.filter(({ name }) => name === rule).length}
    />
  );
}

interface OverrideFormProps extends OverrideDialogProps {
  /** The overrides of all rules with this name. */
  overrides: Override[];
  /** The number of files that have a rule with this name. Undefined if the ruleset could not be read. */
  definitions: number | undefined;
}

function formValues(override: Override | undefined): { disabled: boolean; severity: Level | ""; reason: string } {
  return { disabled: override?.disabled ?? true, severity: override?.severity ?? "", reason: override?.reason ?? "" };
}

function OverrideForm({ ruleset, rule, namespace, overrides, definitions, onClose }: OverrideFormProps) {
  const storedFor = (scope: string | undefined) => overrides.find((other) => (other.namespace ?? undefined) === scope);
  // An override for all files survives when the rule moves, so it is the default for a name that is unique.
  const [hasChoice] = useState(() => namespace !== undefined && ((definitions ?? 2) > 1 || !!storedFor(namespace)));
  const [scope, setScope] = useState(hasChoice ? namespace : undefined);
  const form = useForm(() => formValues(overrideFor(overrides, scope)));
  const [isDisabledChosen, setDisabledChosen] = useState(() => !!overrideFor(overrides, scope));
  const change = useSetOverride(ruleset, rule, scope);

  const stored = storedFor(scope);
  const { disabled, severity, reason } = form.values;
  const hasEffect = disabled || severity !== "";
  const blocked = stored ? stored.managed : !hasEffect;

  function send(body: Schemas["PutRuleOverride"] | null) {
    const onSuccess = () => {
      toast(body ? `Saved the override of ${rule}` : `Removed the override of ${rule}`);
      onClose();
    };
    if (!blocked && !change.isPending) change.mutate(body, { onSuccess });
  }

  function chooseScope(next: string | undefined) {
    setScope(next);
    if (!storedFor(next)) return;
    form.set(formValues(storedFor(next)));
    setDisabledChosen(true);
  }

  function chooseDisabled(disabled: boolean) {
    form.set({ disabled });
    setDisabledChosen(true);
  }

  /** A new override starts as disabled. A user who only picks a severity does not mean to silence the rule. */
  function chooseSeverity(severity: Level | "") {
    form.set(isDisabledChosen ? { severity } : { severity, disabled: severity === "" });
  }

  const submit = () => send(hasEffect ? { disabled, severity: severity || undefined, reason } : null);
  const footer = (
    <>
      {stored && hasEffect && !blocked && (
        <Button variant="danger" onClick={() => send(null)}>
          Remove override
        </Button>
      )}
      <span className="spacer" />
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={change.isPending} disabled={blocked}>
        {stored && !hasEffect ? "Remove override" : "Save override"}
      </Button>
    </>
  );
  return (
    <Dialog title={`Override ${rule}`} onClose={onClose} onSubmit={submit} footer={footer}>
      <p className="muted">
        An override applies at once, also to existing findings. It survives new versions of {ruleset}.
      </p>
      {definitions === 0 && <Notice tone="warning">The current version has no rule with this name.</Notice>}
      {stored?.managed && <Notice>This override is set in a YaraRuleset resource. Change it there.</Notice>}
      {hasChoice && (
        <Field label="Applies to">
          <select value={scope ?? ""} onChange={({ target }) => chooseScope(target.value || undefined)}>
            <option value={namespace}>Only the rule in {visible(namespace ?? "")}</option>
            <option value="">Rules with this name in all files</option>
          </select>
        </Field>
      )}
      <OtherOverrides overrides={overrides} scope={scope} definitions={definitions} />
      <fieldset className="stack" disabled={stored?.managed}>
        <div>
          <Checkbox label="Disable this rule" checked={disabled} onChange={chooseDisabled} />
          <p className="muted small">{DISABLED_HINT}</p>
        </div>
        <Field label="Severity">
          <select value={severity} onChange={({ target }) => chooseSeverity(target.value as Level | "")}>
            <option value="">As the rule states</option>
            {Object.entries(LEVELS).map(([value, label]) => (
              <option key={value} value={value}>
                {label}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Reason">
          <textarea rows={2} required={hasEffect} maxLength={MAX_REASON_CHARS} {...form.text("reason")} />
        </Field>
      </fieldset>
      <ErrorNotice error={change.error} />
    </Dialog>
  );
}

type OtherOverridesProps = Pick<OverrideFormProps, "overrides" | "definitions"> & { scope: string | undefined };

/** Explains how the override relates to other rules and overrides of the same name. */
function OtherOverrides({ overrides, scope, definitions = 0 }: OtherOverridesProps) {
  if (scope !== undefined) {
    if (overrides.every(({ namespace }) => namespace)) return null;
    return <Notice>There is also an override for all files. It applies unless this file has its own.</Notice>;
  }
  const exceptions = overrides.flatMap(({ namespace }) => namespace ?? []);
  return (
    <>
      {definitions > 1 && <Notice>{formatCount(definitions)} files have a rule with this name.</Notice>}
      {exceptions.length > 0 && (
        <Notice tone="warning">
          Your changes also apply to the files that have their own override: <Text value={exceptions.join(", ")} />.
        </Notice>
      )}
    </>
  );
}
