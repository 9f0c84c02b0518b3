// The answer of a report in a few lines.

import { useQuery } from "@tanstack/react-query";
import { CircleCheck, CircleHelp, TriangleAlert } from "lucide-react";

import { formatCount, plural } from "../lib/format";
import { corporaQuery } from "../overview/queries";
import { useTenant } from "../session/tenant";
import { Time } from "../ui";
import type { Answer } from "./queries";

const LOOKS = {
  seen: { Icon: TriangleAlert, tone: "danger" },
  unknown: { Icon: CircleHelp, tone: "warning" },
  not_seen: { Icon: CircleCheck, tone: "success" },
};

export function Headline({ answer }: { answer: Answer }) {
  const { Icon, tone } = LOOKS[answer.verdict];
  const { unknown, excluded } = answer.counts;
  return (
    <section className={`report-headline tone-${tone}`} aria-label="Answer">
      <Icon />
      <div aria-live="polite">
        <h2>{title(answer)}</h2>
        {answer.verdict === "seen" && <Since answer={answer} />}
        {answer.verdict === "seen" && <WithoutHost answer={answer} />}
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

function title({ verdict, counts: { seen, not_seen, unknown }, hosts }: Answer): string {
  const total = plural(seen + not_seen + unknown, "indicator");
  if (verdict === "not_seen") return `Not seen: 0 of ${total} found`;
  if (verdict === "unknown") return `Unknown: 0 of ${total} found so far`;
  return `Affected: ${formatCount(seen)} of ${total} seen${hosts.length > 0 ? ` on ${plural(hosts.length, "host")}` : ""}`;
}

function Scope({ answer: { report, gaps } }: { answer: Answer }) {
  const { data } = useQuery(corporaQuery(useTenant().tenant));
  const corpora = data?.filter(({ name }) => report.corpora.length === 0 || report.corpora.includes(name));
  const files = corpora?.reduce((sum, { files }) => sum + files, 0) ?? 0;
  return (
    <p>
      {corpora && `Checked ${plural(corpora.length, "corpus", "corpora")} with ${plural(files, "stored file")}.`}
      {gaps.length > 0 && " Some files are not covered, as listed below."}
    </p>
  );
}

function Since({ answer: { first_seen, indicators } }: { answer: Answer }) {
  const [modified] = indicators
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
