// The strings of a file. Selected ones can start a search or a draft rule.

import { Braces, TextSearch } from "lucide-react";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { useSteps } from "../find/steps";
import { formatCount } from "../lib/format";
import { joinUrl, useGo, useUrlParams, withParams } from "../lib/url";
import { NewRuleDialog } from "../rules/NewRuleDialog";
import { useTenant } from "../session/tenant";
import { Badge, Button, Card, EmptyState, ErrorNotice, Link, Query, SearchInput, Text } from "../ui";
import { draftRule } from "./draftRule";
import { hex } from "./dump";
import { type Content, type DetailsQuery, useStrings } from "./queries";
import { WideBadge } from "./WideText";

type FileString = Schemas["FileString"];

interface Selection {
  selected: FileString[];
  setSelected: (strings: FileString[]) => void;
}

const FIRST_ROWS = 500;

export function StringsCard({
  content,
  details,
  ...selection
}: { content: Content; details: DetailsQuery } & Selection) {
  return (
    <Card title="Strings" actions={<Actions sha256={content.sha256} {...selection} />} flush>
      <Query query={details}>
        {({ strings }) =>
          strings ? (
            <StringList content={content} first={strings} {...selection} />
          ) : (
            <EmptyState title="This worker cannot list strings">Upgrade the workers to see them.</EmptyState>
          )
        }
      </Query>
    </Card>
  );
}

function Actions({ sha256, selected, setSelected }: { sha256: string } & Selection) {
  const { can } = useTenant();
  const go = useGo();
  const [drafting, setDrafting] = useState(false);
  const [first] = selected;
  if (!first) return <span className="muted small">Select strings to search for them or to draft a rule</span>;
  const search = joinUrl("/search", withParams("", { q: first.text, wide: first.wide ? "1" : null }));
  return (
    <>
      <span className="muted small num">{formatCount(selected.length)} selected</span>
      <Button size="small" variant="ghost" onClick={() => setSelected([])}>
        Clear
      </Button>
      <Button
        size="small"
        icon={TextSearch}
        disabled={selected.length > 1}
        title={
          selected.length > 1 ? "A search takes one string. To find several, draft a rule and test it." : undefined
        }
        onClick={() => go(search)}
      >
        Search all files
      </Button>
      {can("Scan/PutRuleset") && (
        <Button size="small" icon={Braces} onClick={() => setDrafting(true)}>
          Draft a rule
        </Button>
      )}
      {drafting && <NewRuleDialog {...draftRule(sha256, selected)} onClose={() => setDrafting(false)} />}
    </>
  );
}

function StringList({ content, first, ...selection }: { content: Content; first: Schemas["FileStrings"] } & Selection) {
  const { can } = useTenant();
  const [params, update] = useUrlParams();
  const filter = params.get("contains") ?? "";
  const { data, error, hasNextPage, isFetchingNextPage, fetchNextPage } = useStrings(content, first);
  const loaded = data.pages.flatMap((page) => page.items);
  const matching = loaded.filter(({ text }) => text.toLowerCase().includes(filter.toLowerCase()));
  const { shown, more } = useSteps(matching, FIRST_ROWS);
  return (
    <>
      <div className="toolbar">
        <SearchInput
          label="Filter the strings"
          value={filter}
          onChange={(contains) => update({ contains }, { replace: true })}
        />
        <span className="muted small num">
          {formatCount(matching.length)} of {hasNextPage && "the first "}
          {formatCount(loaded.length)}
        </span>
      </div>
      {shown.length > 0 ? (
        <StringTable strings={shown} {...selection} />
      ) : (
        <EmptyState title={loaded.length > 0 ? "No listed string contains this text" : "No strings"}>
          A string is a run of 6 or more printable characters, in ASCII or UTF-16.
        </EmptyState>
      )}
      {more}
      <ErrorNotice error={error} />
      {hasNextPage && !more && can("Files/Read") && (
        <div className="table-more">
          <Button size="small" busy={isFetchingNextPage} onClick={() => fetchNextPage()}>
            Read more strings
          </Button>
        </div>
      )}
      {hasNextPage && !can("Files/Read") && (
        <p className="file-note muted small">The file may have more strings. Reading them requires the curator role.</p>
      )}
    </>
  );
}

/** Identifies a string. A plain and a wide one can overlap. */
const keyOf = ({ offset, wide }: FileString) => `${offset} ${wide}`;

function StringTable({ strings, selected, setSelected }: { strings: FileString[] } & Selection) {
  const { can } = useTenant();
  const [params] = useUrlParams();
  const keys = new Set(selected.map(keyOf));

  function hexView({ offset, text, wide }: FileString) {
    const range = { offset: String(offset), length: String(text.length * (wide ? 2 : 1)) };
    return joinUrl(location.pathname, withParams(params, { tab: "hex", ...range }));
  }

  function toggle(string: FileString) {
    const key = keyOf(string);
    setSelected(keys.has(key) ? selected.filter((other) => keyOf(other) !== key) : [...selected, string]);
  }

  return (
    <table className="table file-strings" aria-label="Strings">
      <thead>
        <tr>
          <th className="fill">Text</th>
          <th className="num">Offset</th>
        </tr>
      </thead>
      <tbody>
        {strings.map((string) => (
          <tr key={keyOf(string)}>
            <td className="fill">
              <label className="row">
                <input type="checkbox" checked={keys.has(keyOf(string))} onChange={() => toggle(string)} />
                <Text value={string.text} mono />
                {string.truncated && <Badge>Truncated</Badge>}
                {string.wide && <WideBadge />}
              </label>
            </td>
            <td className="num mono muted">
              {can("Files/Read") ? <Link to={hexView(string)}>0x{hex(string.offset)}</Link> : `0x${hex(string.offset)}`}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
