// Binds keyboard shortcuts while a component is mounted.

import { useEffect, useEffectEvent } from "react";

/** Maps keys to actions. A key is a `KeyboardEvent.key`, "mod+KEY" for Ctrl or Command, or "g KEY" for a sequence. */
type Hotkeys = Record<string, ((event: KeyboardEvent) => void) | false | undefined>;

const SEQUENCE_TIMEOUT_MS = 1500;
const TEXT_INPUT = "input:not([type=checkbox], [type=radio], [type=file]), textarea, select, [contenteditable]";

let previous: KeyboardEvent | undefined;
let current: KeyboardEvent | undefined;
addEventListener("keydown", (event) => ([previous, current] = [current, event]), { capture: true });

/** Returns the shortcut that an event stands for, unless the key belongs to the focused control. */
function shortcut(event: KeyboardEvent): string | undefined {
  const target = event.target instanceof Element ? event.target : document.body;
  if (event.defaultPrevented || document.querySelector("dialog[open], [role=menu]")) return undefined;
  if (event.ctrlKey || event.metaKey) return event.altKey ? undefined : `mod+${event.key}`;
  if (event.altKey || target.closest(TEXT_INPUT)) return undefined;
  if (event.key === "Enter" && target.closest("a, button, summary")) return undefined;
  const afterG =
    previous?.key === "g" && previous.target === target && event.timeStamp - previous.timeStamp < SEQUENCE_TIMEOUT_MS;
  return afterG ? `g ${event.key}` : event.key;
}

export function useHotkeys(hotkeys: Hotkeys) {
  const onKeyDown = useEffectEvent((event: KeyboardEvent) => {
    const key = shortcut(event);
    const action = key && hotkeys[key];
    if (!action) return;
    event.preventDefault();
    action(event);
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent) => onKeyDown(event);
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
