// Formats numbers and times for display.

const count = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });
const day = new Intl.DateTimeFormat("en-US", { dateStyle: "medium" });
const utcDay = new Intl.DateTimeFormat("en-US", { dateStyle: "medium", timeZone: "UTC" });
const minute = new Intl.DateTimeFormat("en-US", { dateStyle: "medium", timeStyle: "short", hourCycle: "h23" });
const second = new Intl.DateTimeFormat("en-US", { dateStyle: "medium", timeStyle: "long", hourCycle: "h23" });

export const formatCount = (value: number) => count.format(value);
export const formatCompact = (value: number) => compact.format(value);
export const formatUtcDay = (time: Date) => utcDay.format(time);
export const formatMinute = (time: Date) => minute.format(time);
export const formatSecond = (time: Date) => second.format(time);

/** Returns a count and its noun, such as "3 files". */
export function plural(value: number, one: string, many = `${one}s`): string {
  return `${formatCount(value)} ${value === 1 ? one : many}`;
}

export function formatBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  const value = bytes / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${units[power]}`;
}

/** Formats a duration with its two largest units, such as "2h 5m". */
export function formatDuration(seconds: number): string {
  if (seconds > 0 && seconds < 1) return `${Math.max(1, Math.round(seconds * 1000))} ms`;
  const total = Math.round(Math.max(seconds, 0));
  if (total < 60) return `${total}s`;
  if (total < 3600) return `${Math.floor(total / 60)}m ${total % 60}s`;
  if (total < 86400) return `${Math.floor(total / 3600)}h ${Math.floor(total / 60) % 60}m`;
  return `${Math.floor(total / 86400)}d ${Math.floor(total / 3600) % 24}h`;
}

/** Formats a fraction. Only 0 is shown as 0%, and only 1 as 100%. */
export function formatPercent(fraction: number): string {
  if (fraction > 0 && fraction < 0.001) return "<0.1%";
  return `${Math.floor(fraction * 1000 + 1e-9) / 10}%`;
}

/** Formats a time relative to `now`, or as a date if it is more than 100 days away. */
export function formatRelative(time: Date, now: number): string {
  const elapsed = (now - time.getTime()) / 1000;
  const seconds = Math.abs(elapsed);
  if (seconds < 60) return elapsed > -30 ? "just now" : "in under 1m";
  if (seconds > 100 * 86400) return day.format(time);
  const [size, unit] = seconds < 3600 ? [60, "m"] : seconds < 86400 ? [3600, "h"] : [86400, "d"];
  return elapsed > 0 ? `${Math.floor(seconds / size)}${unit} ago` : `in ${Math.round(seconds / size)}${unit}`;
}
