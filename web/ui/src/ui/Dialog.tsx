// A modal dialog. The browser traps the focus and restores it afterwards.

import { X } from "lucide-react";
import { type ReactNode, useId, useLayoutEffect, useRef } from "react";

import { classes } from "../lib/classes";
import { IconButton } from "./Button";

interface DialogProps {
  title: string;
  /** Without this, the dialog cannot be dismissed. */
  onClose?: () => void;
  /** Makes the dialog a form. Ctrl+Enter also submits it. */
  onSubmit?: () => void;
  footer?: ReactNode;
  wide?: boolean;
  children: ReactNode;
}

/** Shows a dialog for as long as it is rendered. */
export function Dialog({ title, onClose, onSubmit, footer, wide, children }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, textarea, select")?.focus();
    return () => dialog?.close();
  }, []);

  const content = (
    <>
      <div className="dialog-header row">
        <h2 id={titleId} className="spacer">
          {title}
        </h2>
        {onClose && <IconButton icon={X} label="Close" onClick={onClose} />}
      </div>
      <div className="dialog-body stack">{children}</div>
      {footer && <div className="dialog-footer row">{footer}</div>}
    </>
  );
  return (
    <dialog
      ref={ref}
      className={classes("dialog", wide && "dialog-wide")}
      aria-labelledby={titleId}
      onCancel={(event) => {
        // A file input's cancel event bubbles up to here.
        if (event.target !== event.currentTarget) return;
        event.preventDefault();
        onClose?.();
      }}
      // Browsers close a dialog on a second Escape even if the first was cancelled.
      onClose={({ currentTarget: dialog }) => dialog.isConnected && !dialog.open && dialog.showModal()}
    >
      {onSubmit ? (
        <form
          onSubmit={(event) => {
            event.preventDefault();
            onSubmit();
          }}
          onKeyDown={(event) => {
            if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) event.currentTarget.requestSubmit();
          }}
        >
          {content}
        </form>
      ) : (
        content
      )}
    </dialog>
  );
}
