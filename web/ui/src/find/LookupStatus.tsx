// Explains why the results of a look-up are incomplete.

import type { Schemas } from "../api/client";
import { Button, describe, Notice } from "../ui";
import { Gaps } from "./Verdict";

interface LookupStatusProps {
  totals: { complete: boolean; gaps: Schemas["Gap"][] } | undefined;
  error: unknown;
  retry: () => void;
}

export function LookupStatus({ totals, error, retry }: LookupStatusProps) {
  const action = (
    <Button size="small" onClick={retry}>
      Retry the look-up
    </Button>
  );
  return (
    <>
      {error ? (
        <Notice tone="warning" title="The look-up did not finish" action={action}>
          {describe(error)}
        </Notice>
      ) : (
        totals?.complete === false && <Notice tone="accent">Still searching. The results are incomplete.</Notice>
      )}
      {totals && <Gaps gaps={totals.gaps} />}
    </>
  );
}
