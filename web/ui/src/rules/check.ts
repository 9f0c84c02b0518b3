// Compiles the sources on the server while the user types.

import { useEffect, useState } from "react";

import { api, ApiError, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import type { Conventions } from "./conventions";
import type { Engine } from "./engine";
import { withoutGeneratedRules } from "./hashList";
import type { Source } from "./sources";

const DEBOUNCE_MS = 350;
/** Large sources take longer to send and compile, so the pause before a check grows with them. */
const DEBOUNCE_MS_PER_MIB = 100;
const RETRY_MS = 3000;

export interface Check {
  /** The latest result, which may be for earlier sources. */
  result?: Schemas["RuleCheck"];
  /** True if `result` is for the present sources, engine and conventions. */
  current: boolean;
  /** The reason why the present sources could not be checked. */
  error?: Error;
}

interface Input {
  sources: Source[];
  engine: Engine;
  conventions: Conventions;
}

export function useCheck({ sources, engine, conventions }: Input): Check {
  const { tenant } = useTenant();
  const [checked, setChecked] = useState<Input & { result: Schemas["RuleCheck"] }>();
  const [failed, setFailed] = useState<Input & { error: Error }>();

  useEffect(() => {
    const abort = new AbortController();
    const { sources: sent, omittedRules } = withoutGeneratedRules(sources);
    const mebibytes = sent.reduce((sum, { text }) => sum + text.length, 0) / 2 ** 20;
    let timer = setTimeout(check, DEBOUNCE_MS + mebibytes * DEBOUNCE_MS_PER_MIB);
    async function check() {
      try {
        const request = {
          params: { path: { tenant } },
          body: { sources: sent, engine, conventions },
          signal: abort.signal,
        };
        const result = await unwrap(api.POST("/tenants/{tenant}/rules/check", request));
        setChecked({
          sources,
          engine,
          conventions,
          result: result.ok ? { ...result, rules: result.rules + omittedRules } : result,
        });
      } catch (error) {
        if (abort.signal.aborted || !(error instanceof Error)) return;
        setFailed({ sources, engine, conventions, error });
        if (!rejected(error)) timer = setTimeout(check, RETRY_MS);
      }
    }
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [tenant, sources, engine, conventions]);

  const isPresent = (input: Input | undefined) =>
    input?.sources === sources && input.engine === engine && input.conventions === conventions;
  const current = isPresent(checked);
  return {
    result: checked?.result,
    current,
    error: !current && isPresent(failed) ? failed?.error : undefined,
  };
}

/** Returns true if repeating the request cannot succeed. */
function rejected(error: Error): boolean {
  return error instanceof ApiError && [400, 403, 413].includes(error.status);
}
