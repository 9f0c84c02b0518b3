// Shows and sets the severity of a ruleset's rules that state none.

import { queryOptions, useMutation, useQuery } from "@tanstack/react-query";
import { type ComponentProps, useState } from "react";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, Dialog, ErrorNotice, Field, Notice, Query, SEVERITY_LEVELS, toast } from "../ui";
import { reloadOverridden } from "./overrides";

export type SeveritySetting = Schemas["SeveritySetting"];

export const DEFAULT_SEVERITY_HINT = "For rules that state none. Without one, they pass no minimum severity.";

function defaultSeverityQuery(tenant: string, name: string) {
  const params = { path: { tenant, name } };
  return queryOptions({
    queryKey: [tenant, "default-severity", name],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/rulesets/{name}/default-severity", { params })),
  });
}

/** Reloads the views that a changed default severity affects. */
export function reloadSeverities(tenant: string) {
  reloadOverridden(tenant);
  for (const kind of ["default-severity", "warnings", "feeds"]) {
    void queryClient.invalidateQueries({ queryKey: [tenant, kind] });
  }
}

/** Returns a ruleset's default severity, or undefined while it is unknown. */
export function useDefaultSeverity(ruleset: string, enabled: boolean): SeveritySetting | undefined {
  const { data } = useQuery({ ...defaultSeverityQuery(useTenant().tenant, ruleset), enabled });
  return data && (data.severity ?? "none");
}

export function DefaultSeveritySelect(props: ComponentProps<"select">) {
  return (
    <select {...props}>
      <option value="none">None</option>
      {SEVERITY_LEVELS.map((level) => (
        <option key={level}>{level}</option>
      ))}
    </select>
  );
}

interface DefaultSeverityDialogProps {
  ruleset: string;
  /** The level that is selected at first. Default: the current one. */
  suggested?: SeveritySetting;
  onClose: () => void;
}

export function DefaultSeverityDialog({ ruleset, suggested, onClose }: DefaultSeverityDialogProps) {
  const { tenant } = useTenant();
  const query = useQuery(defaultSeverityQuery(tenant, ruleset));
  const [chosen, setChosen] = useState(suggested);
  const current = query.data?.severity ?? "none";
  const severity = query.data?.managed ? current : (chosen ?? current);
  const params = { path: { tenant, name: ruleset } };
  const save = useMutation({
    mutationFn: () =>
      unwrap(api.PUT("/tenants/{tenant}/rulesets/{name}/default-severity", { params, body: { severity } })),
    onSuccess: () => {
      toast(`${severity === "none" ? "Cleared" : "Set"} the default severity of ${ruleset}`);
      onClose();
    },
    onSettled: () => reloadSeverities(tenant),
  });
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={save.isPending} disabled={query.data?.managed !== false}>
        Save
      </Button>
    </>
  );
  const submit = () => save.isPending || save.mutate();
  return (
    <Dialog title={`Default severity of ${ruleset}`} onClose={onClose} onSubmit={submit} footer={footer}>
      <Query query={query}>
        {({ managed }) => (
          <>
            <Field label="Default severity" hint={DEFAULT_SEVERITY_HINT}>
              <DefaultSeveritySelect
                value={severity}
                disabled={managed}
                onChange={({ target }) => setChosen(target.value as SeveritySetting)}
              />
            </Field>
            {managed ? (
              <Notice>It is set in the YaraRuleset. Change spec.defaultSeverity there.</Notice>
            ) : (
              <p className="muted">
                It applies at once, also to existing findings. To send those that a destination has already skipped,
                replay the destination.
              </p>
            )}
          </>
        )}
      </Query>
      <ErrorNotice error={save.error} />
    </Dialog>
  );
}
