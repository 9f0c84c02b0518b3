// The section of the pane with a finding's matches and the bytes around them.

import { useState } from "react";

import type { Schemas } from "../api/client";
import { useMatchContext, windowsOf } from "../files/context";
import { isPrintableMatch } from "../files/dump";
import { isText, MATCH_FORMATS, type MatchFormat, MatchView } from "../files/MatchView";
import { formatBytes, formatCount } from "../lib/format";
import { useTenant } from "../session/tenant";
import { describe, Segmented } from "../ui";

type Finding = Schemas["FindingDetail"];
type Window = Schemas["MatchWindow"];

/** Number of matches to show at first. */
const FIRST_MATCHES = 4;
/** The server's limit on the windows of a context. */
const MAX_WINDOWS = 64;
/** A worker reads the whole stored file to check its hash, so a larger one is read only on request. */
const MAX_AUTOMATIC_BYTES = 256 << 20;

/** Shows the stored matches at once. Their context is an audited read, so it waits for `isSettled`. */
export function Matches({ finding, isSettled }: { finding: Finding; isSettled: boolean }) {
  const { can } = useTenant();
  const [isWanted, setWanted] = useState(finding.size <= MAX_AUTOMATIC_BYTES);
  const [chosenFormat, setFormat] = useState<MatchFormat>();
  const [showsAll, setShowsAll] = useState(false);
  const context = useMatchContext(finding.id, isSettled && isWanted && can("Files/Inspect"));
  const windows = context.data ? windowsOf(context.data) : finding.matches.slice(0, MAX_WINDOWS).map(storedWindow);
  const shown = showsAll ? windows : firstMatches(windows);
  // The pane is narrow, so the strings of a program are easier to read as text too.
  const format = chosenFormat ?? (isText(windows) || windows.some(isPrintableMatch) ? "text" : "hex");
  const total = finding.matches.length;
  return (
    <div className="finding-section finding-matches">
      <div className="row">
        <h3 className="spacer">Matches</h3>
        {windows.length > 0 && <Segmented label="Format" value={format} options={MATCH_FORMATS} onChange={setFormat} />}
      </div>
      {total === 0 && (
        <p className="muted">
          The rule's condition matched without a pattern. {windows.length > 0 && "This is the start of the file."}
        </p>
      )}
      {windows.length > 0 && (
        <MatchView windows={shown} format={format} size={(finding.member ?? finding).size} rowBytes={8} />
      )}
      {(shown.length < total || finding.matches_truncated) && (
        <p className="muted small">
          Showing {formatCount(Math.min(shown.length, total))} of {finding.matches_truncated && "more than "}
          {formatCount(total)} matches.{" "}
          {shown.length < windows.length && <TextButton label="Show more" onClick={() => setShowsAll(true)} />}
        </p>
      )}
      <ContextStatus finding={finding} context={context} onRequest={isWanted ? undefined : () => setWanted(true)} />
    </div>
  );
}

interface ContextStatusProps {
  finding: Finding;
  context: ReturnType<typeof useMatchContext>;
  /** Reads a file that is too large to be read unasked. */
  onRequest?: () => void;
}

/** Says why the file's own bytes are not shown. */
function ContextStatus({ finding, context, onRequest }: ContextStatusProps) {
  const { can } = useTenant();
  if (context.data?.source === "file") return null;
  const limit = finding.matches.length > 0 ? "Only the matched bytes are shown." : "The content is not shown.";
  if (!can("Files/Inspect")) return <p className="muted small">{limit} Reading files requires the analyst role.</p>;
  if (onRequest) {
    return (
      <p className="muted small">
        {limit} <TextButton label={`Read the file (${formatBytes(finding.size)})`} onClick={onRequest} />
      </p>
    );
  }
  const reason = context.error ?? context.data?.unavailable_reason;
  if (!reason || context.isFetching) return <p className="muted small">Reading the file…</p>;
  return (
    <p className="muted small finding-reason">
      {limit} {describe(reason)} <TextButton label="Read again" onClick={() => void context.refetch()} />
    </p>
  );
}

function TextButton({ label, onClick }: { label: string; onClick: () => void }) {
  return (
    <button type="button" className="link" onClick={onClick}>
      {label}
    </button>
  );
}

function storedWindow({ pattern, offset, length, hex, xor_key, wide_text }: Schemas["FindingMatch"]): Window {
  return { pattern, match_offset: offset, match_length: length, offset, data_hex: hex, xor_key, wide_text };
}

/** Returns the first match of every pattern, and further ones up to `FIRST_MATCHES`. */
function firstMatches(windows: Window[]): Window[] {
  const chosen = new Set(
    windows.filter((window) => window === windows.find(({ pattern }) => pattern === window.pattern)),
  );
  for (const window of windows) {
    if (chosen.size < FIRST_MATCHES) chosen.add(window);
  }
  // A match within a chosen window is visible anyway, so it must be marked.
  const isVisible = ({ match_offset }: Window) =>
    [...chosen].some(({ offset, data_hex }) => match_offset >= offset && match_offset < offset + data_hex.length / 2);
  return windows.filter((window) => chosen.has(window) || isVisible(window));
}
