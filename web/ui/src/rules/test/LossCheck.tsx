// Tests what some sources would lose if they replaced a ruleset's current version.

import { useQuery, useQueryClient } from "@tanstack/react-query";
import { useId } from "react";

import { api, unwrap } from "../../api/client";
import { corporaQuery } from "../../corpora/queries";
import { useUrlParams } from "../../lib/url";
import { useTenant } from "../../session/tenant";
import { Button, describe, Notice } from "../../ui";
import type { Conventions } from "../conventions";
import type { Engine } from "../engine";
import type { Source } from "../sources";
import { Comparison } from "./Comparison";
import { knownGoodCorpus } from "./knownGood";

interface LossCheckProps {
  ruleset: string;
  /** The ruleset's current version. The test runs again when it changes. */
  version: number;
  /** These and the settings must not change while the component is mounted. */
  sources: Source[];
  engine: Engine;
  conventions: Conventions;
}

/** Runs when it is mounted. It only informs, so the caller need not wait for it. */
export function LossCheck({ ruleset, version, sources, engine, conventions }: LossCheckProps) {
  const { tenant } = useTenant();
  const [params] = useUrlParams();
  const client = useQueryClient();
  // The sources can have megabytes, so they are no part of the key.
  const instance = useId();
  const test = useQuery({
    queryKey: [tenant, "loss-check", ruleset, version, instance],
    queryFn: async ({ signal }) => {
      const names = (await client.ensureQueryData(corporaQuery(tenant))).map(({ name }) => name);
      const known_good = knownGoodCorpus(names, params);
      const body = { sources, engine, conventions, known_good, against: ruleset, skip_sample: true };
      return unwrap(api.POST("/tenants/{tenant}/rules/test", { params: { path: { tenant } }, body, signal }));
    },
    // Each test reads files, and is audited.
    staleTime: Infinity,
    gcTime: 0,
  });
  if (test.data?.comparison) return <Comparison comparison={test.data.comparison} />;
  if (test.isFetching) return <Notice>Checking what this change loses…</Notice>;
  const retry = (
    <Button size="small" onClick={() => void test.refetch()}>
      Try again
    </Button>
  );
  return (
    <Notice tone="warning" title="It is unknown what this change loses" action={retry}>
      {test.error && describe(test.error)}
    </Notice>
  );
}
