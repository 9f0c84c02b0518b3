// Copies the selected rules, and what they need to compile, into a draft.

import { useQuery } from "@tanstack/react-query";

import { api, unwrap } from "../../api/client";
import { plural } from "../../lib/format";
import { useTenant } from "../../session/tenant";
import { Dialog, ErrorState, Loading, Notice } from "../../ui";
import { AddToDraftDialog } from "../AddToDraftDialog";
import { nameSome } from "./ChangeRulesDialog";
import { type Rule, selectorOf } from "./list";

export function CopyRulesDialog({ rules, onClose }: { rules: Rule[]; onClose: () => void }) {
  const { tenant } = useTenant();
  const body = { rules: rules.map(selectorOf) };
  const copy = useQuery({
    queryKey: [tenant, "rule-copy", body],
    queryFn: () => unwrap(api.POST("/tenants/{tenant}/rules/copy", { params: { path: { tenant } }, body })),
    staleTime: Infinity,
    gcTime: 0,
  });
  const title = `Copy ${plural(rules.length, "rule")} to a draft`;
  if (!copy.data) {
    return (
      <Dialog title={title} wide onClose={onClose}>
        {copy.error ? <ErrorState error={copy.error} onRetry={copy.refetch} /> : <Loading />}
      </Dialog>
    );
  }
  const { sources } = copy.data;
  const dependencies = sources.flatMap((source) => source.dependencies);
  return (
    <AddToDraftDialog title={title} suggestedName="copied-rules" files={sources} onClose={onClose}>
      {dependencies.length > 0 && (
        <Notice>
          The copy includes {plural(dependencies.length, "other rule")} that the selection needs:{" "}
          {nameSome(dependencies)}.
        </Notice>
      )}
    </AddToDraftDialog>
  );
}
