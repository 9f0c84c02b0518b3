// Acknowledges the findings that a ruleset version lost.

import { useMutation, useQueryClient } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, describe, toast } from "../ui";

interface AcknowledgeButtonProps {
  ruleset: string;
  version: number;
  /** The number of lost findings that the user sees. Later losses are not acknowledged. */
  lost: number;
}

/** Renders nothing for a role that may not acknowledge. */
export function AcknowledgeButton({ ruleset: name, version, lost }: AcknowledgeButtonProps) {
  const { tenant, can } = useTenant();
  const client = useQueryClient();
  const acknowledge = useMutation({
    mutationFn: () =>
      unwrap(
        api.POST("/tenants/{tenant}/rulesets/{name}/versions/{version}/acknowledge", {
          params: { path: { tenant, name, version } },
          body: { lost },
        }),
      ),
    onSuccess: ({ needs_review }) => {
      const more = needs_review ? " It has lost more findings since." : "";
      toast(`Acknowledged version ${version} of ${name}.${more}`);
      return Promise.all([
        client.invalidateQueries({ queryKey: [tenant, "attention"] }),
        client.invalidateQueries({ queryKey: [tenant, "version-effects", name] }),
      ]);
    },
    onError: (error) => toast(describe(error)),
  });
  if (!can("Rules/AcknowledgeLosses")) return null;
  return (
    <Button
      size="small"
      aria-label={`Acknowledge version ${version} of ${name}`}
      busy={acknowledge.isPending}
      onClick={() => acknowledge.mutate()}
    >
      Acknowledge
    </Button>
  );
}
