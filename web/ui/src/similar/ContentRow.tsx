// One content among the similar files, with its places and the strings that it shares.

import { ChevronDown, ChevronRight, Plus, X } from "lucide-react";
import { type ReactNode, useState } from "react";

import type { Schemas } from "../api/client";
import { WideText } from "../files/WideText";
import { useSteps } from "../find/steps";
import { fileName } from "../findings/FilePath";
import { HostLink } from "../hosts/HostLink";
import { formatBytes, formatCount, plural } from "../lib/format";
import { visible } from "../lib/text";
import { MatchFindings } from "../search/MatchFindings";
import { MatchLink, OmittedMembers } from "../search/SearchResults";
import { Badge, Button, Hash, Progress, Text } from "../ui";
import { type Content, countHosts } from "./contents";
import { type Examples, useRejected, useSamples } from "./examples";

type Match = Schemas["SearchMatch"];
type Rule = Schemas["SimilarRule"];

const FIRST_PLACES = 20;

export function ContentRow({ content, rule }: { content: Content; rule: Rule }) {
  const { sha256, isSample, shared, places } = content;
  const [first, ...others] = places;
  const [showsStrings, setShowsStrings] = useState(false);
  const [showsPlaces, setShowsPlaces] = useState(false);
  const bytes = first.member ? first.member_bytes : first.bytes;
  const hosts = countHosts(places);
  const count = shared?.length ?? rule.required;
  return (
    <article className="similar-content" aria-label={visible(fileName(first.path, first.member?.split("!/")))}>
      <Place match={first}>
        {bytes !== null && <span className="num">{formatBytes(bytes)}</span>}
        {sha256 && <Hash value={sha256} />}
        {others.length > 0 && (
          <Toggle isOpen={showsPlaces} onChange={setShowsPlaces}>
            {plural(places.length, "place")}
            {hosts > 1 && ` on ${formatCount(hosts)} hosts`}
          </Toggle>
        )}
      </Place>
      <div className="similar-score">
        <Toggle isOpen={showsStrings} onChange={setShowsStrings}>
          {!shared && "At least "}
          {count} of {rule.strings.length} strings
        </Toggle>
        <Progress label="Shared strings" value={count / rule.strings.length} />
      </div>
      <div className="similar-actions row">
        {isSample ? <Badge tone="accent">Sample</Badge> : sha256 && <Refine sha256={sha256} match={first} />}
      </div>
      {showsPlaces && <OtherPlaces places={others} />}
      {showsStrings && <Comparison strings={rule.strings} shared={shared} />}
    </article>
  );
}

interface ToggleProps {
  isOpen: boolean;
  onChange: (isOpen: boolean) => void;
  children: ReactNode;
}

function Toggle({ isOpen, onChange, children }: ToggleProps) {
  return (
    <button type="button" className="similar-toggle num" aria-expanded={isOpen} onClick={() => onChange(!isOpen)}>
      {isOpen ? <ChevronDown /> : <ChevronRight />}
      {children}
    </button>
  );
}

/** Shows a place and its findings. `children` follow its host and corpus. */
function Place({ match, children }: { match: Match; children?: ReactNode }) {
  const { host, corpus, findings, omitted_members } = match;
  return (
    <div className="similar-place">
      <div>
        <MatchLink match={match} />
        <div className="similar-facts row wrap muted small">
          {host && <HostLink host={host} />}
          <span>{corpus}</span>
          {children}
        </div>
        <OmittedMembers count={omitted_members} />
      </div>
      {findings && findings.total > 0 && <MatchFindings findings={findings} />}
      {findings?.total === 0 && <span className="muted">No findings</span>}
    </div>
  );
}

function OtherPlaces({ places }: { places: Match[] }) {
  const { shown, more } = useSteps(places, FIRST_PLACES);
  return (
    <div className="similar-details">
      <ul className="stack" aria-label="Other places">
        {shown.map((match, index) => (
          <li key={index}>
            <Place match={match} />
          </li>
        ))}
      </ul>
      {more}
    </div>
  );
}

/** The buttons that draft the rule again with this content as an example. */
function Refine({ sha256, match }: { sha256: string; match: Match }) {
  const samples = useSamples();
  const rejected = useRejected();
  const adds = ({ hashes, limit, add }: Examples, noun: string, effect: string) => ({
    disabled: hashes.length >= limit,
    title: hashes.length >= limit ? `The limit is ${limit} ${noun}. Remove one first.` : effect,
    onClick: () => add(sha256, { corpus: match.corpus, path: match.path, file_sha256: match.sha256 }),
  });
  return (
    <>
      <Button size="small" icon={Plus} {...adds(samples, "samples", "Use only strings that this file has too")}>
        Add as sample
      </Button>
      <Button size="small" icon={X} {...adds(rejected, "rejected files", "Use no string that this file has")}>
        Not this
      </Button>
    </>
  );
}

function Comparison({ strings, shared }: { strings: Rule["strings"]; shared: number[] | undefined }) {
  if (!shared) {
    return (
      <p className="similar-details muted">
        The archive has too many matches to tell which strings this member has. Open the member to see its strings.
      </p>
    );
  }
  return (
    <div className="similar-details columns">
      <Strings title="In both files" strings={strings.filter((_, index) => shared.includes(index))} />
      <Strings title="Not in this file" strings={strings.filter((_, index) => !shared.includes(index))} />
    </div>
  );
}

function Strings({ title, strings }: { title: string; strings: Rule["strings"] }) {
  if (strings.length === 0) return null;
  return (
    <div>
      <h3>
        {title} <span className="muted num">{strings.length}</span>
      </h3>
      <ul className="similar-strings" aria-label={title}>
        {strings.map(({ text, wide }, index) => (
          <li key={index}>{wide ? <WideText value={text} /> : <Text value={text} mono />}</li>
        ))}
      </ul>
    </div>
  );
}
