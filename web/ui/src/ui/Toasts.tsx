// Brief confirmations at the bottom of the window.

import { useEffect, useState } from "react";

import { visible } from "../lib/text";
import { Kbd } from "./Badge";
import { Button } from "./Button";

const DURATION_MS = 4000;
const LONG_DURATION_MS = 15_000;

export interface ToastAction {
  label: string;
  /** The key that does the same. The caller binds it. */
  shortcut?: string;
  run: () => void;
}

interface Toast {
  message: string;
  action?: ToastAction;
  /** Gives the user more time to read the message. An action does too. */
  isLong?: boolean;
}

let show: ((toast: Toast | undefined) => void) | undefined;

/** Shows a message for a few seconds, in place of the previous one. */
export function toast(message: string, options?: Omit<Toast, "message">) {
  show?.({ message, ...options });
}

export function hideToast() {
  show?.(undefined);
}

export function Toasts() {
  const [current, setCurrent] = useState<Toast>();
  const action = current?.action;
  useEffect(() => {
    show = setCurrent;
    const timer = setTimeout(hideToast, current?.action || current?.isLong ? LONG_DURATION_MS : DURATION_MS);
    return () => clearTimeout(timer);
  }, [current]);

  function act() {
    hideToast();
    action?.run();
  }

  return (
    <div className="toasts" role="status">
      {current && (
        <div className="toast row">
          <span>{visible(current.message)}</span>
          {action && (
            <Button size="small" aria-keyshortcuts={action.shortcut} onClick={act}>
              {action.label}
              {action.shortcut && (
                <span aria-hidden>
                  <Kbd>{action.shortcut}</Kbd>
                </span>
              )}
            </Button>
          )}
        </div>
      )}
    </div>
  );
}
