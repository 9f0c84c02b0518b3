// Lists the files of a rule test.

import { type ReactNode, useId, useState } from "react";

import type { Schemas } from "../../api/client";
import { filePage, unhashedFilePage } from "../../files/links";
import { FilePath } from "../../findings/FilePath";
import { outcomeLabel } from "../../hunts/outcomes";
import { formatCount } from "../../lib/format";
import { Badge, Button, CopyButton, Link, Text } from "../../ui";
import { MatchContext } from "./MatchContext";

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
      {(match) => <Match match={match} />}
    </TestSection>
  );
}

/** A stored file or archive member in a test's report. */
interface TestedFile {
  corpus: string;
  path: string;
  member: string | null;
  sha256: string | null;
  member_sha256: string | null;
}

function pageOf({ corpus, path, sha256, member_sha256 }: TestedFile): string {
  if (!sha256) return unhashedFilePage({ corpus, path });
  return filePage(member_sha256 ?? sha256, { corpus, path, file_sha256: sha256 });
}

function TestedPath({ file: { corpus, path, member } }: { file: TestedFile }) {
  return <FilePath finding={{ corpus, path, member: member ? { path: member.split("!/") } : null }} />;
}

/** Links to the page of a file. It opens in another tab, because leaving the editor would discard the test. */
export function FileLink({ file }: { file: TestedFile }) {
  return (
    <Link className="test-file" to={pageOf(file)} target="_blank">
      <TestedPath file={file} />
    </Link>
  );
}

/** A finding of a test. Expanding it reads the bytes around its matches. */
export function Match({ match, hidesFile }: { match: Schemas["RuleTestMatch"]; hidesFile?: boolean }) {
  const { corpus, path, member, sha256, member_sha256, rule } = match;
  // The component is reused for another match when a test is repeated, and must not read that file unasked.
  const id = JSON.stringify([corpus, path, member, rule]);
  const [openId, setOpenId] = useState<string>();
  const open = openId === id;
  return (
    <details
      className="test-match"
      open={open}
      onToggle={(event) => setOpenId(event.currentTarget.open ? id : undefined)}
    >
      <summary>
        {!hidesFile && <TestedPath file={match} />}
        <span className={hidesFile ? undefined : "muted small"}>
          <Text value={hidesFile ? rule : `${rule} · ${corpus}`} mono={hidesFile} truncate />
        </span>
      </summary>
      {open && <MatchContext match={match} />}
      <div className="row muted">
        {member && !member_sha256 && "Archive"}
        <Text value={member_sha256 ?? sha256} mono truncate />
        <CopyButton value={member_sha256 ?? sha256} label="Copy SHA-256" />
        <Link className="test-open" to={pageOf(match)} target="_blank">
          Open file
        </Link>
      </div>
    </details>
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
