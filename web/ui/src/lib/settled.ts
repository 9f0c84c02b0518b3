// Tells when the user has stopped moving through a list with the keyboard.

import { useEffect, useState } from "react";

/** The pause after a key's release that shows that the user is reading. */
const PAUSE_MS = 500;
/** Exceeds the delay before a held key repeats. It ends the wait if the release goes to another window. */
const HOLD_MS = 1500;
const POLL_MS = 50;

let lastKey: string | undefined;
let quietAt = 0;

function onKeyDown(event: KeyboardEvent) {
  // Writing a note moves nothing.
  if (event.target instanceof HTMLTextAreaElement) return;
  lastKey = event.code;
  quietAt = performance.now() + HOLD_MS;
}

function onKeyUp(event: KeyboardEvent) {
  if (event.code !== lastKey) return;
  lastKey = undefined;
  quietAt = performance.now() + PAUSE_MS;
}

addEventListener("keydown", onKeyDown, { capture: true });
addEventListener("keyup", onKeyUp, { capture: true });

/** Returns true from the first pause in key presses while the component is mounted. A click needs no pause. */
export function useSettled(): boolean {
  const [isSettled, setSettled] = useState(false);
  useEffect(() => {
    if (isSettled) return;
    const timer = setInterval(() => setSettled(performance.now() >= quietAt), POLL_MS);
    return () => clearInterval(timer);
  }, [isSettled]);
  return isSettled;
}
