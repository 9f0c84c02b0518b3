// Shows the bytes around matches, with the matches highlighted.

import "./files.css";

import { Fragment, memo } from "react";

import type { Schemas } from "../api/client";
import { ascii, type Block, hex, matchesIn, mergeWindows, narrow, patternsIn, splitRows, splitRuns } from "./dump";
import { WideText } from "./WideText";

export type MatchFormat = "hex" | "text";

export const MATCH_FORMATS = [
  { value: "hex", label: "Hex" },
  { value: "text", label: "Text" },
] as const;

type Windows = readonly Schemas["MatchWindow"][];

interface MatchViewProps {
  windows: Windows;
  format: MatchFormat;
  label?: string;
}

export const MatchView = memo(function MatchView({ windows, format, label = "Matched bytes" }: MatchViewProps) {
  const View = format === "hex" ? HexBlock : TextBlock;
  return (
    <div className="dump mono" role="group" aria-label={label} tabIndex={0}>
      {mergeWindows(windows).map((block) => (
        <View key={block.offset} block={block} windows={windows} />
      ))}
    </div>
  );
});

function HexBlock({ block, windows }: { block: Block; windows: Windows }) {
  return (
    <div className="dump-block">
      {splitRows(block).map((row) => {
        const runs = splitRuns(row, windows);
        return (
          <div key={row.offset} className="dump-row">
            <span className="dump-offset">{hex(row.offset, 8)}</span>
            <span className="dump-hex">
              {runs.map(({ matched, bytes }, index) => (
                <Fragment key={index}>
                  {index > 0 && " "}
                  <Highlight matched={matched} text={bytes.map((byte) => hex(byte)).join(" ")} />
                </Fragment>
              ))}
            </span>
            <span className="dump-ascii">
              {runs.map(({ matched, bytes }, index) => (
                <Highlight key={index} matched={matched} text={ascii(bytes)} />
              ))}
            </span>
            <span className="dump-patterns">{patternsIn(row, windows)}</span>
          </div>
        );
      })}
      <WideMatches block={block} windows={windows} />
    </div>
  );
}

function TextBlock({ block, windows }: { block: Block; windows: Windows }) {
  // The text around a wide match is usually wide too.
  const isWide = matchesIn(block, windows).some(({ wide_text, xor_key }) => wide_text && !xor_key);
  return (
    <div className="dump-block">
      <div className="dump-row">
        <span className="dump-offset">{hex(block.offset, 8)}</span>
        <span className="dump-patterns">{patternsIn(block, windows)}</span>
      </div>
      <pre className="dump-text">
        {splitRuns(block, windows).map(({ matched, bytes }, index) => (
          <Highlight key={index} matched={matched} text={ascii(isWide ? narrow(bytes) : bytes, true)} />
        ))}
      </pre>
      <WideMatches block={block} windows={windows} />
    </div>
  );
}

/** Shows each distinct wide string that matched in a block. */
function WideMatches({ block, windows }: { block: Block; windows: Windows }) {
  const texts = new Set(matchesIn(block, windows).flatMap(({ wide_text }) => wide_text ?? []));
  return [...texts].map((text) => (
    <div key={text} className="dump-wide">
      <WideText value={text} />
    </div>
  ));
}

function Highlight({ matched, text }: { matched: boolean; text: string }) {
  return matched ? <mark>{text}</mark> : text;
}
