// Shows the verdict and the gaps that the server reports for a look-up, a search or a rule test.

import { CircleHelp, SearchX } from "lucide-react";
import type { ReactNode } from "react";

import type { Schemas } from "../api/client";
import { Badge, describe, EmptyState, Notice, Text, type Tone } from "../ui";
import { WithCommands } from "./Hints";

type Verdict = Schemas["Verdict"];
type Gap = Schemas["Gap"];

export const VERDICT_NAMES: Record<Verdict, string> = { seen: "Seen", not_seen: "Not seen", unknown: "Unknown" };
const TONES: Record<Verdict, Tone> = { seen: "warning", not_seen: "neutral", unknown: "accent" };

export function VerdictBadge({ verdict }: { verdict: Verdict }) {
  return <Badge tone={TONES[verdict]}>{VERDICT_NAMES[verdict]}</Badge>;
}

/** Takes the place of an empty list of results. */
export function Absence({ verdict, children }: { verdict: Verdict; children: ReactNode }) {
  return (
    <EmptyState icon={verdict === "unknown" ? CircleHelp : SearchX} title={VERDICT_NAMES[verdict]}>
      {children}
    </EmptyState>
  );
}

/** Warns about each open gap, and lists the permanent ones. The caller shows the progress of unfinished requests. */
export function Gaps({ gaps }: { gaps: Gap[] }) {
  const open = gaps.filter(({ permanent, kind }) => !permanent && kind !== "unfinished");
  const permanent = gaps.filter(({ permanent }) => permanent);
  return (
    <>
      {open.map((gap, index) => (
        <Notice key={index} tone="warning">
          <GapText gap={gap} />
        </Notice>
      ))}
      {permanent.length > 0 && (
        <div className="gaps muted small" role="group" aria-label="Not covered">
          {permanent.map((gap, index) => (
            <p key={index}>
              <GapText gap={gap} />
            </p>
          ))}
        </div>
      )}
    </>
  );
}

function GapText({ gap: { message, action } }: { gap: Gap }) {
  return (
    <span>
      <Text value={describe(message)} />. {action && <WithCommands message={action} />}
    </span>
  );
}
