// Shows a time relative to the present.

import { useSyncExternalStore } from "react";

import { formatRelative, formatSecond } from "../lib/format";

const TICK_MS = 20_000;
const clock = new EventTarget();
let ticks = 0;
setInterval(() => {
  ticks += 1;
  clock.dispatchEvent(new Event("tick"));
}, TICK_MS);

function subscribe(listener: () => void) {
  clock.addEventListener("tick", listener);
  return () => clock.removeEventListener("tick", listener);
}

/** Shows an RFC 3339 time, such as "5m ago". With `exact`, it shows the date, the time and the time zone. */
export function Time({ value, exact }: { value: string | null | undefined; exact?: boolean }) {
  useSyncExternalStore(subscribe, () => ticks);
  const time = new Date(value ?? NaN);
  if (!value || Number.isNaN(time.getTime())) return <span className="muted">–</span>;
  return (
    <time dateTime={value} title={formatSecond(time)}>
      {exact ? formatSecond(time) : formatRelative(time, Date.now())}
    </time>
  );
}
