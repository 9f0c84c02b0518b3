// Shows the result of compiling a draft.

import { CircleAlert, CircleCheck, LoaderCircle, Snail, TriangleAlert } from "lucide-react";

import type { Schemas } from "../api/client";
import { plural } from "../lib/format";
import { Text } from "../ui";
import type { Check } from "./check";

type Problem = Schemas["RuleProblem"];

const KINDS = {
  error: { icon: CircleAlert, tone: "danger", label: "Error", noun: "error" },
  warning: { icon: TriangleAlert, tone: "warning", label: "Warning", noun: "warning" },
  slow_rule: { icon: Snail, tone: "warning", label: "Slow rule", noun: "slow rule" },
};

export function Problems({ problems, onSelect }: { problems: Problem[]; onSelect: (problem: Problem) => void }) {
  if (problems.length === 0) return null;
  const errorsFirst = problems.toSorted((a, b) => Number(b.kind === "error") - Number(a.kind === "error"));
  return (
    <ul className="rules-problems" aria-label="Problems">
      {errorsFirst.map((problem, index) => {
        const { icon: Icon, tone, label } = KINDS[problem.kind];
        return (
          <li key={index}>
            <button type="button" className={`tone-${tone}`} onClick={() => onSelect(problem)}>
              <Icon />
              <span className="spacer">
                <span className="sr-only">{label}: </span>
                <Text value={problem.message} />
                {problem.hint && (
                  <span className="rules-hint muted">
                    <Text value={problem.hint} />
                  </span>
                )}
              </span>
              <span className="muted">
                <Text value={`${problem.path}:${problem.line}`} mono truncate />
              </span>
            </button>
          </li>
        );
      })}
    </ul>
  );
}

export function CheckStatus({ check }: { check: Check }) {
  const { icon: Icon, tone, text } = describe(check);
  const busy = !check.current && !check.error;
  return (
    <div
      className={`rules-check row tone-${busy ? "neutral" : tone}`}
      role="status"
      aria-label="Compiler"
      aria-busy={busy}
    >
      {busy ? <LoaderCircle className="spin" /> : <Icon />}
      <Text value={text} truncate />
    </div>
  );
}

function describe({ result, error }: Check) {
  if (error) return { ...KINDS.warning, text: `Not checked: ${error.message}` };
  if (!result) return { ...KINDS.warning, text: "Compiling" };
  const counts = Object.entries(KINDS).flatMap(([kind, { noun }]) => {
    const count = result.problems.filter((problem) => problem.kind === kind).length;
    return count > 0 ? plural(count, noun) : [];
  });
  if (!result.ok) return { ...KINDS.error, text: counts.join(" · ") };
  const text = [plural(result.rules, "rule compiles", "rules compile"), ...counts].join(" · ");
  return { icon: CircleCheck, tone: "success", text };
}
