// Lists the files of a rule test.

import { type ReactNode, useId, useState } from "react";

import type { Schemas } from "../../api/client";
import { WideText } from "../../files/WideText";
import { FilePath } from "../../findings/FilePath";
import { outcomeLabel } from "../../hunts/outcomes";
import { formatCount } from "../../lib/format";
import { Badge, Button, CopyButton, Text } from "../../ui";

const FIRST_ITEMS = 4;
/** A ruleset can have 200,000 rules, so an expanded list grows in steps. */
const MORE_ITEMS = 200;

interface TestSectionProps<T> {
  title: string;
  items: T[];
  /** The count in the heading, which may exceed the number of items. Null hides it. */
  total?: number | null;
  children: (item: T) => ReactNode;
}

/** Shows the first items of a list, and the others on request. Renders nothing for an empty list. */
export function TestSection<T>({ title, items, total = items.length, children }: TestSectionProps<T>) {
  const [count, setCount] = useState(FIRST_ITEMS);
  const expanded = count > FIRST_ITEMS;
  const id = useId();
  if (items.length === 0) return null;
  return (
    <div className="test-section">
      <div className="row">
        <h3 id={id}>{title}</h3>
        {total !== null && <span className="muted num">{formatCount(total)}</span>}
        <span className="spacer" />
        {items.length > FIRST_ITEMS && (
          <Button
            variant="ghost"
            size="small"
            aria-expanded={expanded}
            onClick={() => setCount(expanded ? FIRST_ITEMS : MORE_ITEMS)}
          >
            {expanded ? "Show fewer" : "Show more"}
          </Button>
        )}
      </div>
      <ul className="test-list" aria-labelledby={id}>
        {items.slice(0, count).map((item, index) => (
          <li key={index}>{children(item)}</li>
        ))}
      </ul>
      {expanded && items.length > count && (
        <Button size="small" onClick={() => setCount(count + MORE_ITEMS)}>
          Show the next {Math.min(items.length - count, MORE_ITEMS)}
        </Button>
      )}
      {expanded && (total ?? 0) > items.length && <p className="muted small">Only {items.length} are listed.</p>}
    </div>
  );
}

export function Matches({
  title,
  matches,
  total,
}: {
  title: string;
  matches: Schemas["RuleTestMatch"][];
  total: number;
}) {
  return (
    <TestSection title={title} items={matches} total={total}>
      {({ corpus, path, member, sha256, member_sha256, rule, patterns }) => (
        <details className="test-match">
          <summary>
            <FilePath finding={{ corpus, path, member: member ? { path: member.split("!/") } : null }} />
            <span className="muted small">
              <Text value={`${rule} · ${corpus}`} truncate />
            </span>
          </summary>
          {patterns.map(({ pattern, offset, text, wide_text }, index) => (
            <div key={index} className="mono">
              <span className="muted">0x{offset.toString(16)}</span> <Text value={pattern} />{" "}
              <mark>{wide_text ? <WideText value={wide_text} /> : <Text value={text} />}</mark>
            </div>
          ))}
          <div className="row muted">
            {member && !member_sha256 && "Archive"}
            <Text value={member_sha256 ?? sha256} mono truncate />
            <CopyButton value={member_sha256 ?? sha256} label="Copy SHA-256" />
          </div>
        </details>
      )}
    </TestSection>
  );
}

export function Unscanned({ files, total }: { files: Schemas["RuleTestUnscanned"][]; total: number }) {
  return (
    <TestSection title="Not fully scanned" items={files} total={total}>
      {({ corpus, path, outcome, reason }) => (
        <>
          <div className="row">
            <FilePath finding={{ corpus, path }} />
            <Badge tone="warning">{outcomeLabel(outcome)}</Badge>
          </div>
          <div className="muted small">
            <Text value={reason ? `${corpus} · ${reason}` : corpus} />
          </div>
        </>
      )}
    </TestSection>
  );
}
