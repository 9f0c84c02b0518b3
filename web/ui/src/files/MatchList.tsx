// Lists matched bytes without their context.

import "./files.css";

import { escapeBytes, hex, parseHex } from "./dump";
import { WideText } from "./WideText";

/** The most matches to list. */
const MAX_MATCHES = 8;

interface Match {
  pattern: string;
  offset: number;
  hex: string;
  xor_key: number | null;
  wide_text?: string | null;
}

/** `truncated` means that the finding has matches that it does not store. */
export function MatchList({ matches, truncated }: { matches: Match[]; truncated: boolean }) {
  if (matches.length === 0) return <p className="muted">The rule's condition matched without a pattern.</p>;
  return (
    <>
      <ul className="matches mono">
        {matches.slice(0, MAX_MATCHES).map((match, index) => (
          <MatchItem key={index} match={match} />
        ))}
      </ul>
      {(truncated || matches.length > MAX_MATCHES) && <p className="muted small">Only the first matches are listed.</p>}
    </>
  );
}

function MatchItem({ match: { pattern, offset, hex: data, xor_key: key, wide_text } }: { match: Match }) {
  const bytes = parseHex(data);
  const plain = wide_text ? <WideText value={wide_text} /> : escapeBytes(bytes.map((byte) => byte ^ (key ?? 0)));
  return (
    <li>
      <div className="row muted">
        <span className="matches-pattern truncate spacer">{pattern}</span>
        <span>0x{hex(offset)}</span>
      </div>
      {key ? escapeBytes(bytes) : plain}
      {key ? (
        <div>
          <span className="muted">xor 0x{hex(key)}: </span>
          {plain}
        </div>
      ) : null}
    </li>
  );
}
