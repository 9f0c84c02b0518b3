// Shows the bytes around matches, with the matches highlighted.

import "./files.css";

import { Fragment, memo } from "react";

import type { Schemas } from "../api/client";
import { Link } from "../ui";
import { decode, detectEncoding, markMatches, type TextRun, withoutCutEdges } from "./decode";
import {
  ascii,
  type Block,
  escapeBytes,
  hex,
  matchedBytes,
  matchesIn,
  mergeWindows,
  narrow,
  patternsIn,
  ROW_BYTES,
  splitRows,
  splitRuns,
} from "./dump";
import { MarkedText } from "./MarkedText";
import { WideText } from "./WideText";

export type MatchFormat = "hex" | "text";

export const MATCH_FORMATS = [
  { value: "text", label: "Text" },
  { value: "hex", label: "Hex" },
] as const;

type Windows = readonly Schemas["MatchWindow"][];

interface MatchViewProps {
  windows: Windows;
  format: MatchFormat;
  label?: string;
  /** The size of the content. With it, text shows where it was cut. */
  size?: number;
  /** Number of bytes in a row of hex. */
  rowBytes?: number;
  /** Returns the page that shows the whole text at an offset. */
  textLink?: (offset: number) => string;
}

type BlockProps = MatchViewProps & { block: Block };

/** Returns whether all windows are parts of a text. */
export function isText(windows: Windows): boolean {
  return mergeWindows(windows).every((block) => detectEncoding(block));
}

export const MatchView = memo(function MatchView(props: MatchViewProps) {
  const { windows, format, label = "Matched bytes" } = props;
  const View = format === "hex" ? HexBlock : TextBlock;
  return (
    <div className="dump mono" role="group" aria-label={label} tabIndex={0}>
      {mergeWindows(windows).map((block) => (
        <View key={block.offset} block={block} {...props} />
      ))}
    </div>
  );
});

function HexBlock({ block, windows, rowBytes = ROW_BYTES }: BlockProps) {
  return (
    <div className="dump-block">
      {splitRows(block, rowBytes).map((row) => {
        const runs = splitRuns(row, windows);
        return (
          <div key={row.offset} className="dump-row">
            <span className="dump-offset">{hex(row.offset, 8)}</span>
            <span className="dump-hex" style={{ width: `${3 * rowBytes - 1}ch` }}>
              {runs.map(({ matched, bytes }, index) => (
                <Fragment key={index}>
                  {index > 0 && " "}
                  <Highlight matched={matched} text={bytes.map((byte) => hex(byte)).join(" ")} />
                </Fragment>
              ))}
            </span>
            <span className="dump-ascii" style={{ width: `${rowBytes}ch` }}>
              {runs.map(({ matched, bytes }, index) => (
                <Highlight key={index} matched={matched} text={ascii(bytes)} />
              ))}
            </span>
            <span className="dump-patterns">{patternsIn(row, windows)}</span>
          </div>
        );
      })}
      <DecodedMatches block={block} windows={windows} />
    </div>
  );
}

function TextBlock({ block, windows, size, textLink }: BlockProps) {
  const offset = hex(block.offset, 8);
  const first = matchesIn(block, windows)[0]?.match_offset ?? block.offset;
  return (
    <div className="dump-block">
      <div className="dump-row dump-heading">
        {textLink ? (
          <Link className="link" title="Show in the whole text" to={textLink(first)}>
            {offset}
          </Link>
        ) : (
          <span className="dump-offset">{offset}</span>
        )}
        <span className="dump-patterns">{patternsIn(block, windows)}</span>
      </div>
      <MarkedText
        runs={textRuns(block, windows, size)}
        isCutBefore={size !== undefined && block.offset > 0}
        isCutAfter={size !== undefined && block.offset + block.bytes.length < size}
      />
      <DecodedMatches block={block} windows={windows} />
    </div>
  );
}

/** Decodes text. Of binary data, only the ASCII characters are kept. */
function textRuns(block: Block, windows: Windows, size?: number): TextRun[] {
  const encoding = detectEncoding(block);
  if (encoding) {
    const matches = windows.map(({ match_offset, match_length }) => ({ offset: match_offset, length: match_length }));
    return markMatches(withoutCutEdges(decode(block, encoding), matches, size), matches);
  }
  // The text around a wide match is usually wide too.
  const isWide = matchesIn(block, windows).some(({ wide_text, xor_key }) => wide_text && !xor_key);
  return splitRuns(block, windows).map(({ offset, matched, bytes }) => ({
    offset,
    matched,
    text: ascii(isWide ? narrow(bytes) : bytes, true),
  }));
}

/** Shows each distinct wide or XOR-encoded string that matched in a block. */
function DecodedMatches({ block, windows }: { block: Block; windows: Windows }) {
  const matches = matchesIn(block, windows);
  const wide = new Set(matches.flatMap(({ wide_text }) => wide_text ?? []));
  const encoded = matches.filter(({ wide_text, xor_key }) => xor_key && !wide_text);
  return (
    <>
      {[...wide].map((text) => (
        <div key={text} className="dump-decoded">
          <WideText value={text} />
        </div>
      ))}
      {[...new Set(encoded.map(describeXor))].map((text) => (
        <div key={text} className="dump-decoded">
          {text}
        </div>
      ))}
    </>
  );
}

function describeXor(window: Schemas["MatchWindow"]): string {
  const key = window.xor_key ?? 0;
  return `xor 0x${hex(key)}: ${escapeBytes(matchedBytes(window).map((byte) => byte ^ key))}`;
}

function Highlight({ matched, text }: { matched: boolean; text: string }) {
  return matched ? <mark>{text}</mark> : text;
}
