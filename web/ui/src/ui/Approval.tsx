// Shows who approved a destination or a feed.

import type { Schemas } from "../api/client";
import { Text } from "./Text";
import { Time } from "./Time";

export function Approval({ approval }: { approval: Schemas["Approval"] | null }) {
  if (!approval) return "Not approved";
  return (
    <>
      By <Text value={approval.user} />, <Time value={approval.at} />
    </>
  );
}
