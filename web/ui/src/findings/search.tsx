// The inbox's search box. It turns a value into one of the URL's filters, so links need no further look-up.

import { useEffect, useRef, useState } from "react";

import { resolve, type Target } from "../find/resolve";
import { classify } from "../find/value";
import { useUrlParams, withParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { describe, SearchInput, Text } from "../ui";

/** The last search. It has no target until its value is resolved. */
interface Search {
  typed: string;
  target?: Target;
  error?: unknown;
}

/** Returns the search box, and a line that says how its value was understood. */
export function useInboxSearch() {
  const { tenant } = useTenant();
  const [params, update] = useUrlParams();
  const [last, setLast] = useState<Search>();
  const latestRun = useRef(0);
  const applied = useRef<Target>(undefined);
  // A late answer must not change the URL of another page or tenant.
  useEffect(() => () => void latestRun.current++, [tenant]);

  function apply(search: Search, target: Target) {
    const previous = applied.current;
    const current = new URLSearchParams(location.search);
    const others = previous && {
      [previous.param]: current.getAll(previous.param).filter((value) => value !== previous.value),
    };
    const cleared = { ...others, sha256: null, text: null, path: null };
    const values = withParams(current, cleared).getAll(target.param);
    const opened = target.finding && { finding: target.finding, group: null };
    update({ ...cleared, [target.param]: [...new Set([...values, target.value])], ...opened }, { replace: true });
    applied.current = target;
    setLast({ ...search, target });
  }

  async function submit(typed: string) {
    const run = ++latestRun.current;
    const value = classify(typed);
    setLast({ typed });
    try {
      const target = await resolve(tenant, value);
      if (run === latestRun.current) apply({ typed }, target);
    } catch (error) {
      if (run === latestRun.current) apply({ typed, error }, { param: "text", value: value.text });
    }
  }

  // The back button and the filters' own controls can remove the target.
  const isInEffect = !last?.target || params.getAll(last.target.param).includes(last.target.value);
  const search = isInEffect ? last : undefined;
  const box = (
    <SearchInput
      label="Search findings"
      placeholder="Rule, host, path, note, hash or ID"
      value={search?.typed ?? textOf(params)}
      onChange={(typed) => void submit(typed)}
    />
  );
  const note = search && (
    <SearchNote search={search} onText={(value) => apply({ typed: search.typed }, { param: "text", value })} />
  );
  return { box, note };
}

/** Returns the text of the box for a URL that it did not set. */
function textOf(params: URLSearchParams): string {
  const sha256 = params.get("sha256");
  if (!sha256) return params.get("text") ?? params.get("path") ?? "";
  return sha256.length === 64 ? sha256 : `${sha256}…`;
}

function SearchNote({ search: { typed, target, error }, onText }: { search: Search; onText: (text: string) => void }) {
  const { kind, text } = classify(typed);
  let content;
  if (error) {
    content = `Searched only paths and notes. ${describe(error)}`;
  } else if (!target && (kind === "sha1" || kind === "md5_or_id")) {
    content = "Looking up this value…";
  } else if (target?.param === "rule" || target?.param === "host") {
    content = (
      <>
        <Text value={target.value} /> is a {target.param}.{" "}
        <button type="button" className="link" onClick={() => onText(text)}>
          Search paths and notes instead
        </button>
      </>
    );
  }
  return (
    content && (
      <p className="findings-hidden muted small" role="status">
        {content}
      </p>
    )
  );
}
