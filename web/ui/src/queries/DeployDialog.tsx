// Previews a query's deployment, and makes the query a ruleset or adds it to one.

import { useMutation, useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import { feedsQuery } from "../feeds/queries";
import { DeployButton } from "../rules/preview/DeployButton";
import { Preview } from "../rules/preview/Preview";
import { type Existing, usePreview } from "../rules/preview/queries";
import { type Ruleset, rulesetsQuery } from "../rules/queries";
import { useTenant } from "../session/tenant";
import { Button, Dialog, ErrorNotice, Field } from "../ui";
import type { RuleQuery } from "./queries";

interface DeployDialogProps {
  query: RuleQuery;
  onDeployed: (deployed: Schemas["DeployedQuery"]) => void;
  onClose: () => void;
}

export function DeployDialog({ query, onDeployed, onClose }: DeployDialogProps) {
  const { tenant } = useTenant();
  const { name } = query;
  const params = { path: { tenant, query: name } };
  // The deployment fails if the query is replaced while the dialog is open.
  const [digest] = useState(query.digest);
  const [existing, setExisting] = useState<Existing>("quiet");
  const [into, setInto] = useState<string>();
  const targets = useTargets();
  const version = targets.find((ruleset) => ruleset.name === into)?.version;

  const deploy = useMutation({
    mutationFn: (reviewed: Schemas["Comparison"] | undefined) => {
      const addition = into && { into, base_version: reviewed?.version, accepted_losses: reviewed?.accepted_losses };
      const body = { digest, alert_existing: existing === "alert", ...addition };
      return unwrap(api.POST("/tenants/{tenant}/queries/{query}/deploy", { params, body }));
    },
    onSuccess: (deployed) => {
      onDeployed(deployed);
      void queryClient.invalidateQueries({ queryKey: [tenant], refetchType: "none" });
    },
    // After a conflict, the ruleset's newer version gets a new preview.
    onError: () => queryClient.invalidateQueries({ queryKey: rulesetsQuery(tenant).queryKey }),
  });
  const preview = usePreview({
    key: ["query", name, digest, query.state, into, version],
    enabled: !deploy.isPending && !deploy.isSuccess,
    request: (signal) =>
      unwrap(api.POST("/tenants/{tenant}/queries/{query}/preview", { params, body: { into }, signal })),
  });

  const hint = into
    ? `The next version of ${into} gets the query's rules, which run again on the existing files. The query is deleted.`
    : "The ruleset checks every new file. The matches move to the inbox, and the searched files are not read again.";
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <DeployButton preview={preview} busy={deploy.isPending}>
        Deploy
      </DeployButton>
    </>
  );
  const submit = () => deploy.isPending || deploy.mutate(preview.data);
  return (
    <Dialog title={`Deploy ${name}`} wide onClose={onClose} onSubmit={submit} footer={footer}>
      <Field label="Ruleset" hint={hint}>
        <select value={into ?? ""} onChange={({ target }) => setInto(target.value || undefined)}>
          <option value="">Create the ruleset {name}</option>
          {targets.map((ruleset) => (
            <option key={ruleset.name} value={ruleset.name}>
              Add to {ruleset.name}
            </option>
          ))}
        </select>
      </Field>
      <ErrorNotice error={deploy.error} />
      <Preview preview={preview} existing={existing} onChoose={setExisting} />
    </Dialog>
  );
}

/** Returns the rulesets that are offered for a query. A feed's next update would remove the query's rules again. */
function useTargets(): Ruleset[] {
  const { tenant } = useTenant();
  const rulesets = useQuery(rulesetsQuery(tenant)).data ?? [];
  const feeds = useQuery(feedsQuery(tenant)).data ?? [];
  return rulesets.filter(({ name, state }) => state === "active" && !feeds.some(({ ruleset }) => ruleset === name));
}
