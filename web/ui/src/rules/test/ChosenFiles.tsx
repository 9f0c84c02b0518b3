// Lists the results of a rule test on the files that the user has chosen.

import type { Schemas } from "../../api/client";
import { Badge, describe, Text, type Tone } from "../../ui";
import { FileLink, Match, TestSection } from "./TestLists";

const RESULTS: Record<Schemas["ChosenResult"], [string, Tone]> = {
  matched: ["Matches", "accent"],
  not_matched: ["No match", "neutral"],
  not_stored: ["Not stored", "warning"],
  unknown: ["Unknown", "warning"],
};

export function ChosenFiles({ files }: { files: Schemas["ChosenFile"][] }) {
  return (
    <TestSection title="Chosen files" items={files}>
      {(file) => {
        const { given, result, reason, corpus, path, findings, matches } = file;
        const [label, tone] = RESULTS[result];
        return (
          <>
            <div className="row">
              {corpus && path ? <FileLink file={{ ...file, corpus, path }} /> : <Text value={given} mono truncate />}
              <Badge tone={tone}>{label}</Badge>
            </div>
            {reason && <div className="muted small">{describe(reason)}</div>}
            {matches.map((match, index) => (
              <Match key={index} match={match} hidesFile={match.member === file.member} />
            ))}
            {findings > matches.length && <p className="muted small">Only {matches.length} findings are listed.</p>}
          </>
        );
      }}
    </TestSection>
  );
}
