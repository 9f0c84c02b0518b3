// The answer of a report in a few lines.

import { useQuery } from "@tanstack/react-query";
import { CircleCheck, CircleHelp, CircleMinus, TriangleAlert } from "lucide-react";

import { corporaQuery } from "../corpora/queries";
import { formatCount, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Time } from "../ui";
import type { Answer } from "./queries";
import { countHosts } from "./UnsearchedHosts";

const LOOKS = {
  seen: { Icon: TriangleAlert, tone: "danger" },
  possible: { Icon: CircleHelp, tone: "warning" },
  dismissed: { Icon: CircleMinus, tone: "neutral" },
  unknown: { Icon: CircleHelp, tone: "warning" },
  not_seen: { Icon: CircleCheck, tone: "success" },
};

function outcome({ verdict, grade }: Answer): keyof typeof LOOKS {
  return grade && grade !== "strong" ? grade : verdict;
}

export function Headline({ answer }: { answer: Answer }) {
  const { Icon, tone } = LOOKS[outcome(answer)];
  const { unknown, excluded } = answer.counts;
  const unsearched = countHosts(answer.unsearched_hosts.filter(({ partly }) => !partly));
  return (
    <section className={`report-headline tone-${tone}`} aria-label="Answer">
      <Icon />
      <div aria-live="polite">
        <h2>{title(answer)}</h2>
        {answer.verdict === "seen" && answer.grade !== "dismissed" && <Since answer={answer} />}
        <WeakMatches answer={answer} />
        {answer.verdict === "seen" && <WithoutHost answer={answer} />}
        {unsearched > 0 && <p>{plural(unsearched, "host has", "hosts have")} files that were not searched.</p>}
        {unknown > 0 && (
          <p>
            {plural(unknown, "indicator has", "indicators have")} no answer
            {answer.progress.searching
              ? " yet. The search is still running."
              : ", because some files were not checked."}
          </p>
        )}
        {answer.verdict === "not_seen" && <Scope answer={answer} />}
        {excluded > 0 && <p>{plural(excluded, "more indicator was", "more indicators were")} left out.</p>}
      </div>
    </section>
  );
}

function title({ verdict, grade, counts, hosts }: Answer): string {
  const { seen, not_seen, unknown, possible, dismissed } = counts;
  const total = plural(seen + not_seen + unknown, "indicator");
  if (verdict === "not_seen") return `Not seen: 0 of ${total} found`;
  if (verdict === "unknown") return `Unknown: 0 of ${total} found so far`;
  if (grade === "dismissed") return `All matches dismissed: ${formatCount(dismissed)} of ${total} seen`;
  const hostCount = hosts.filter((host) => host.grade === grade).length;
  const extent = `of ${total} seen${hostCount > 0 ? ` on ${plural(hostCount, "host")}` : ""}`;
  if (grade === "possible") return `Possible matches: ${formatCount(possible)} ${extent}`;
  return `Affected: ${formatCount(seen - possible - dismissed)} ${extent}`;
}

function WeakMatches({ answer: { grade, counts } }: { answer: Answer }) {
  const more = (count: number) => plural(count, "more indicator has", "more indicators have");
  return (
    <>
      {grade === "possible" && (
        <p>Such matches also occur on clean machines. Select an indicator’s file count to review them.</p>
      )}
      {grade === "strong" && counts.possible > 0 && <p>{more(counts.possible)} possible matches.</p>}
      {grade !== "dismissed" && counts.dismissed > 0 && <p>{more(counts.dismissed)} only dismissed matches.</p>}
    </>
  );
}

function Scope({ answer: { report, gaps } }: { answer: Answer }) {
  const { data } = useQuery(corporaQuery(useTenant().tenant));
  const corpora = data?.filter(({ name }) => report.corpora.length === 0 || report.corpora.includes(name));
  const files = corpora?.reduce((sum, { files }) => sum + files, 0) ?? 0;
  return (
    <p>
      {corpora && `Checked ${plural(corpora.length, "corpus", "corpora")} with ${plural(files, "file")}.`}
      {gaps.length > 0 && " Some files are not covered, as the notes below explain."}
    </p>
  );
}

function Since({ answer: { grade, first_seen, indicators } }: { answer: Answer }) {
  const [modified] = indicators
    .filter((result) => result.grade === grade)
    .flatMap(({ first_modified }) => first_modified ?? [])
    .toSorted((a, b) => Date.parse(a) - Date.parse(b));
  return (
    <p>
      {first_seen ? (
        <>
          Dragnet first saw one of the files on <Time value={first_seen} exact />.
        </>
      ) : (
        "It is unknown when Dragnet first saw the files."
      )}
      {modified && (
        <>
          {" "}
          The earliest modification time is <Time value={modified} exact />.
        </>
      )}
    </p>
  );
}

function WithoutHost({ answer: { hosts, places_without_host } }: { answer: Answer }) {
  if (places_without_host === 0) return null;
  return (
    <p>
      {plural(places_without_host, "matching file has", "matching files have")} no host.
      {hosts.length === 0 && " A corpus’s settings can say which part of a path names the host."}
    </p>
  );
}
