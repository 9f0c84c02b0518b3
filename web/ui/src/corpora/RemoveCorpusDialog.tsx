// Removes a corpus after a confirmation.

import { useMutation } from "@tanstack/react-query";

import { api, queryClient, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { ConfirmDialog, toast } from "../ui";

interface RemoveCorpusDialogProps {
  name: string;
  onRemoved?: () => void;
  onClose: () => void;
}

export function RemoveCorpusDialog({ name, onRemoved, onClose }: RemoveCorpusDialogProps) {
  const { tenant } = useTenant();
  const remove = useMutation({
    mutationFn: () => unwrap(api.DELETE("/tenants/{tenant}/corpora/{name}", { params: { path: { tenant, name } } })),
    onSuccess: async ({ suspended }) => {
      await queryClient.invalidateQueries({ queryKey: [tenant, "corpora"] });
      void queryClient.invalidateQueries({ queryKey: [tenant, "attention"] });
      onRemoved?.();
      toast(`Removed ${name}${suspended.length > 0 ? `, which suspends ${suspended.join(", ")}` : ""}`);
      onClose();
    },
  });
  return (
    <ConfirmDialog
      title={`Remove ${name}?`}
      action="Remove corpus"
      request={remove}
      onConfirm={remove.mutate}
      onClose={onClose}
    >
      Its hunts end, and its receipts and findings are no longer shown. Findings that someone works on stay in the inbox
      until they are closed. The files themselves are not deleted.
    </ConfirmDialog>
  );
}
