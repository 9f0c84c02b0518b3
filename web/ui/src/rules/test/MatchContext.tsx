// Shows the matches of a rule test with the bytes around them, which a worker reads from the file.

import { useQuery } from "@tanstack/react-query";

import { api, type Schemas, unwrap } from "../../api/client";
import { MatchView } from "../../files/MatchView";
import { WideText } from "../../files/WideText";
import { useTenant } from "../../session/tenant";
import { describe, Text } from "../../ui";

export function MatchContext({ match }: { match: Schemas["RuleTestMatch"] }) {
  const { tenant } = useTenant();
  const { corpus, path, sha256, member, member_sha256, patterns } = match;
  const body = {
    corpus,
    path,
    sha256,
    member_sha256,
    matches: patterns.map(({ offset, length }) => ({ offset, length })),
  };
  const context = useQuery({
    queryKey: [tenant, "files", "test-context", body],
    queryFn: ({ signal }) =>
      unwrap(api.POST("/tenants/{tenant}/rules/test/context", { params: { path: { tenant } }, body, signal })),
    // A worker of an earlier release does not say which member matched.
    enabled: patterns.length > 0 && (member === null || member_sha256 !== null),
    // Each read is audited, and the bytes of a hash never change.
    staleTime: Infinity,
  });
  const windows = context.data?.windows.flatMap((window, index) => {
    const found = patterns[index];
    if (!found) return [];
    const { pattern, offset, length, wide_text } = found;
    return { ...window, pattern, match_offset: offset, match_length: length, xor_key: null, wide_text };
  });
  if (windows) return <MatchView windows={windows} format="text" label="Matches in context" />;
  return (
    <>
      {patterns.map(({ pattern, offset, text, wide_text }, index) => (
        <div key={index} className="mono">
          <span className="muted">0x{offset.toString(16)}</span> <Text value={pattern} />{" "}
          <mark>{wide_text ? <WideText value={wide_text} /> : <Text value={text} />}</mark>
        </div>
      ))}
      {context.error && <p className="muted small">Only the matched bytes are shown. {describe(context.error)}</p>}
    </>
  );
}
