// Shows a string that a file holds in UTF-16.

import "./files.css";

import { Badge, Text } from "../ui";

export function WideBadge() {
  return <Badge>Wide (UTF-16)</Badge>;
}

export function WideText({ value, truncate }: { value: string; truncate?: boolean }) {
  return (
    <span className="wide-text">
      <Text value={value} mono truncate={truncate} /> <WideBadge />
    </span>
  );
}
