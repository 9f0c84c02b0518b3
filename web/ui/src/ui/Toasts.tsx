// Brief confirmations at the bottom of the window.

import { useEffect, useState } from "react";

import { visible } from "../lib/text";

const DURATION_MS = 4000;
let show: ((toast: { message: string }) => void) | undefined;

/** Shows a message for a few seconds, in place of the previous one. */
export function toast(message: string) {
  show?.({ message });
}

export function Toasts() {
  const [current, setCurrent] = useState<{ message: string }>();
  useEffect(() => {
    show = setCurrent;
    const timer = setTimeout(() => setCurrent(undefined), DURATION_MS);
    return () => clearTimeout(timer);
  }, [current]);
  return (
    <div className="toasts" role="status">
      {current && <div className="toast">{visible(current.message)}</div>}
    </div>
  );
}
