// Asks before an action that cannot be undone.

import type { ReactNode } from "react";

import { Button } from "./Button";
import { Dialog } from "./Dialog";
import { ErrorNotice } from "./States";

interface ConfirmDialogProps {
  title: string;
  /** The label of the confirming button. */
  action: string;
  variant?: "danger" | "primary";
  /** The state of the request that confirming starts. */
  request?: { isPending: boolean; error: unknown };
  onConfirm: () => void;
  onClose: () => void;
  children: ReactNode;
}

export function ConfirmDialog({
  title,
  action,
  variant = "danger",
  request,
  onConfirm,
  onClose,
  children,
}: ConfirmDialogProps) {
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button variant={variant} busy={request?.isPending} onClick={() => onConfirm()}>
        {action}
      </Button>
    </>
  );
  return (
    <Dialog title={title} onClose={onClose} footer={footer}>
      <p>{children}</p>
      <ErrorNotice error={request?.error} />
    </Dialog>
  );
}
