// The section of the pane with the condition of the rule, as it was when it matched.

import { useQuery } from "@tanstack/react-query";

import { api, ApiError, type Schemas, unwrap } from "../api/client";
import { Fold } from "../reports/grades";
import { useTenant } from "../session/tenant";
import { describe, Text } from "../ui";

interface ConditionProps {
  finding: Schemas["FindingDetail"];
  /** Whether to request the condition. The server reads the whole ruleset for it. */
  isSettled: boolean;
}

export function Condition(props: ConditionProps) {
  const { indicator, explanation, found_in } = props.finding;
  return (
    <div className="finding-section">
      {/* A generated condition says less than its indicator does. */}
      {indicator ? (
        <Fold title="Generated condition">
          <Source {...props} />
        </Fold>
      ) : (
        <>
          <h3>Condition{explanation && ` in version ${found_in}`}</h3>
          <Source {...props} />
        </>
      )}
    </div>
  );
}

function Source({ finding: { id, ruleset, found_in, namespace, rule }, isSettled }: ConditionProps) {
  const { tenant } = useTenant();
  const { data, error, refetch } = useQuery({
    // The findings of one rule share the response.
    queryKey: [tenant, "conditions", ruleset, found_in, namespace, rule],
    queryFn: ({ signal }) =>
      unwrap(api.GET("/tenants/{tenant}/findings/{id}/condition", { params: { path: { tenant, id } }, signal })),
    enabled: isSettled,
    staleTime: Infinity,
    refetchOnWindowFocus: false,
  });
  if (data) {
    return (
      <>
        <pre className="finding-condition mono" role="group" aria-label="Condition" tabIndex={0}>
          <Text value={dedent(data.text)} multiline />
        </pre>
        {data.truncated && <p className="muted small">Only the start of the condition is shown.</p>}
      </>
    );
  }
  if (!error) return <p className="muted small">Loading the condition…</p>;
  const isFinal = error instanceof ApiError && [403, 410].includes(error.status);
  return (
    <p className="muted small finding-reason">
      The condition is not shown. {describe(error)}{" "}
      {!isFinal && (
        <button type="button" className="link" onClick={() => void refetch()}>
          Load again
        </button>
      )}
    </p>
  );
}

/** Removes the indentation that the lines share. The first line follows `condition:`, so it does not count. */
function dedent(text: string): string {
  const [first = "", ...rest] = text.split(/\r?\n/);
  const indents = rest.map((line) => line.search(/[^ \t]/)).filter((indent) => indent >= 0);
  const shared = Math.min(...indents);
  return [first.trim(), ...rest.map((line) => line.slice(shared))].join("\n").replace(/^\n+/, "");
}
