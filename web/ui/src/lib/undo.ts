// The changes that the user can undo, newest last. They last until the page is reloaded.

import { describe, toast, type ToastAction } from "../ui";

const MAX_CHANGES = 100;

export interface Change {
  tenant: string;
  user: string;
  /** Reverses the change, and returns a message with the result. It is safe to repeat after a failure. */
  reverse: () => Promise<string>;
  /** Returns whether the change turned out not to happen, so that the key passes over it. */
  isVoid?: () => boolean;
}

let changes: Change[] = [];

/** Records a change, and returns the action for its notice. */
export function recordChange(change: Change): ToastAction {
  changes = [...changes, change].slice(-MAX_CHANGES);
  return {
    label: "Undo",
    // A form's notice waits for the server, and by then the key may belong to a later change.
    get shortcut() {
      return changes.at(-1) === change ? "z" : undefined;
    },
    run: () => void undo(change),
  };
}

export function undoLatest({ tenant, user }: Pick<Change, "tenant" | "user">) {
  const latest = changes.findLast((change) => change.tenant === tenant && change.user === user && !change.isVoid?.());
  if (latest) void undo(latest);
  else toast("Nothing to undo");
}

async function undo(change: Change) {
  if (!changes.includes(change)) return;
  changes = changes.filter((other) => other !== change);
  toast("Undoing…", { isLong: true });
  try {
    toast(await change.reverse(), { isLong: true });
  } catch (error) {
    toast(`Failed to undo. ${describe(error)}`, { action: { ...recordChange(change), label: "Try again" } });
  }
}
