// Any part of a text file, with the matches of one finding highlighted.

import { ChevronLeft, ChevronRight } from "lucide-react";
import { useEffect, useMemo, useRef } from "react";

import type { Schemas } from "../api/client";
import { useFinding } from "../findings/queries";
import { formatCount } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Card, describe, EmptyState, IconButton, Query, Text } from "../ui";
import { decode, detectEncoding, type Encoding, markMatches, overlapsAny, type Range, withoutCutEdges } from "./decode";
import { parseHex } from "./dump";
import { MarkedText } from "./MarkedText";
import { type Content, type DetailsQuery, useBytes } from "./queries";

const PAGE_BYTES = 32 << 10;
/** Bytes that are read on each side of a page, so that no character is cut. */
const OVERLAP_BYTES = 4;
const NO_MATCHES: Range[] = [];

/** Returns the encoding of a text file, or undefined for any other file. */
export function textEncoding({ head_hex, archive, format }: Schemas["FileDetails"]): Encoding | undefined {
  // A PDF starts with text.
  if (!head_hex || archive || format?.mime_type === "application/pdf") return undefined;
  return detectEncoding({ offset: 0, bytes: parseHex(head_hex) });
}

interface TextCardProps {
  content: Content;
  details: DetailsQuery;
  /** A finding in this very content. */
  findingId?: string;
}

export function TextCard({ content, details, findingId }: TextCardProps) {
  const encoding = details.data && textEncoding(details.data);
  if (!details.data || !encoding) {
    return (
      <Card title="Text view">
        <Query query={details}>
          {() => <EmptyState title="This is not a text file">Open its strings or the hex view.</EmptyState>}
        </Query>
      </Card>
    );
  }
  const props = { content, details: details.data, encoding };
  return findingId ? <TextWithFinding {...props} id={findingId} /> : <FileText {...props} />;
}

interface TextProps {
  content: Content;
  details: Schemas["FileDetails"];
  encoding: Encoding;
  finding?: ReturnType<typeof useFinding>;
}

function TextWithFinding({ id, ...props }: TextProps & { id: string }) {
  return <FileText {...props} finding={useFinding(id)} />;
}

function FileText(props: TextProps) {
  const { can } = useTenant();
  const { head_hex, size } = props.details;
  return can("Files/Read") && size > head_hex.length / 2 ? <TextPages {...props} /> : <TextHead {...props} />;
}

/** Shows the start of a file, which comes with its details. */
function TextHead({ details: { head_hex, size }, encoding, finding }: TextProps) {
  const matches = finding?.data?.matches ?? NO_MATCHES;
  const bytes = parseHex(head_hex);
  const isCut = bytes.length < size;
  const characters = decode({ offset: 0, bytes }, encoding);
  const runs = markMatches(isCut ? withoutCutEdges(characters, matches) : characters, matches);
  return (
    <Card title="Text view" flush>
      <div className="dump dump-block mono" role="group" aria-label="File text" tabIndex={0}>
        <MarkedText runs={runs} isCutAfter={isCut} />
      </div>
      {runs.some(({ matched }) => matched) && <MatchNote finding={finding} />}
      {isCut && (
        <p className="file-note muted small">
          These are the first {bytes.length} bytes. Reading the rest requires the curator role.
        </p>
      )}
    </Card>
  );
}

/** Shows the page that has the URL's `offset`, and scrolls to the match there. */
function TextPages({ content, details: { size }, encoding, finding }: TextProps) {
  const [params, update] = useUrlParams();
  const matches = finding?.data?.matches ?? NO_MATCHES;
  const offset = Math.min(Math.max(Math.trunc(Number(params.get("offset"))) || 0, 0), size - 1);
  const start = offset - (offset % PAGE_BYTES);
  const end = Math.min(start + PAGE_BYTES, size);
  const query = useBytes(content, Math.max(start - OVERLAP_BYTES, 0), PAGE_BYTES + 2 * OVERLAP_BYTES);
  const show = (offset: number) => update({ offset: String(offset), length: null }, { replace: true });
  const offsets = matches.map((match) => match.offset).toSorted((a, b) => a - b);
  const nextMatch = offsets.find((at) => at > offset) ?? offsets[0];
  const actions = (
    <>
      {nextMatch !== undefined && (
        <Button size="small" onClick={() => show(nextMatch)}>
          Next match
        </Button>
      )}
      {size > PAGE_BYTES && (
        <>
          <IconButton
            icon={ChevronLeft}
            label="Previous text"
            disabled={start === 0}
            onClick={() => show(start - PAGE_BYTES)}
          />
          <IconButton icon={ChevronRight} label="Next text" disabled={end === size} onClick={() => show(end)} />
        </>
      )}
    </>
  );
  // The bytes of the previous page do not belong to this range.
  const page = query.isPlaceholderData ? { data: undefined, error: null, refetch: query.refetch } : query;
  return (
    <Card title="Text view" actions={actions} flush>
      <Query query={page}>
        {(bytes) => <TextPage key={start} {...{ bytes, start, end, size, encoding, matches }} target={offset} />}
      </Query>
      <MatchNote finding={finding} />
      {size > PAGE_BYTES && (
        <p className="file-note muted small">
          Part {formatCount(start / PAGE_BYTES + 1)} of {formatCount(Math.ceil(size / PAGE_BYTES))}.
        </p>
      )}
    </Card>
  );
}

interface TextPageProps {
  bytes: Schemas["FileBytes"];
  start: number;
  end: number;
  size: number;
  encoding: Encoding;
  matches: readonly Range[];
  /** The offset to scroll to, if a match is there. */
  target: number;
}

function TextPage({ bytes, start, end, size, encoding, matches, target }: TextPageProps) {
  const view = useRef<HTMLDivElement>(null);
  const runs = useMemo(() => {
    const characters = decode({ offset: bytes.offset, bytes: parseHex(bytes.data_hex) }, encoding);
    return markMatches(
      characters.filter(({ offset }) => offset >= start && offset < end),
      matches.filter((match) => overlapsAny(match, [{ offset: start, length: end - start }])),
    );
  }, [bytes, start, end, encoding, matches]);
  useEffect(() => {
    const run = runs.findLast(({ offset }) => offset <= target);
    const box = view.current;
    const mark = box?.querySelector(`mark[data-offset="${run?.offset}"]`);
    if (!box || !mark) return;
    // `scrollIntoView` would also scroll the page, and hide its tabs.
    box.scrollBy(0, mark.getBoundingClientRect().top - box.getBoundingClientRect().top - box.clientHeight / 3);
  }, [runs, target]);
  return (
    <div ref={view} className="dump dump-block mono" role="group" aria-label="File text" tabIndex={0}>
      <MarkedText runs={runs} isCutBefore={start > 0} isCutAfter={end < size} />
    </div>
  );
}

function MatchNote({ finding }: Pick<TextProps, "finding">) {
  if (finding?.error) return <p className="file-note muted small">No matches are marked. {describe(finding.error)}</p>;
  if (!finding?.data?.matches.length) return null;
  const { indicator, rule, matches_truncated } = finding.data;
  return (
    <p className="file-note muted small">
      The {matches_truncated && "first "}matches of <Text value={indicator ?? rule} /> are marked.
    </p>
  );
}
