// Reports a deployment, a conflict with a newer version, a retirement, a feed and skipped rules above the editor.

import { useQuery } from "@tanstack/react-query";

import type { Schemas } from "../api/client";
import { corporaQuery } from "../corpora/queries";
import { feedsQuery } from "../feeds/queries";
import { FeedBadge } from "../feeds/Status";
import { plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, LinkButton, Notice, Text } from "../ui";
import { ConventionsSwitchNotice } from "./conventions";
import { EngineSwitchNotice } from "./engine";
import { SkippedLines } from "./HashListSummary";
import type { Ruleset } from "./queries";
import { Reads } from "./Reads";
import { describeReopened } from "./retirement";
import { RetiredNotice, StillClosedNotice } from "./RetirementNotices";
import { UnroutedNotice } from "./UnroutedNotice";
import type { Workspace } from "./workspace";

interface RulesetNoticesProps {
  ruleset: Ruleset | undefined;
  workspace: Workspace;
  /** The result of the last deployment from this page. */
  saved: Schemas["SavedRuleset"] | undefined;
}

export function RulesetNotices({ ruleset, workspace, saved }: RulesetNoticesProps) {
  const [, update] = useUrlParams();
  const { name, deployed, engine, conventions, changed, outdated } = workspace;
  const fresh = saved && !changed && ruleset?.state === "active" && saved.ruleset.version === ruleset.version;
  const hasCorpora = useQuery(corporaQuery(useTenant().tenant)).data?.length !== 0;
  const next = (
    <LinkButton size="small" to={hasCorpora ? `/hunts?ruleset=${name}` : "/"}>
      {hasCorpora ? "Watch the hunt" : "Add files"}
    </LinkButton>
  );
  return (
    <div className="rules-notices">
      {fresh && (
        <Notice tone={saved.missing_corpora.length > 0 ? "warning" : "success"} action={next}>
          Version {saved.ruleset.version} is deployed.
          {saved.reopened > 0 && ` ${describeReopened(saved.reopened)}`}
          {saved.missing_corpora.length > 0 && ` These corpora do not exist yet: ${saved.missing_corpora.join(", ")}.`}
          {saved.unrouted?.has_destinations === false && " There is no alert destination yet."}
        </Notice>
      )}
      {fresh && saved.unrouted?.has_destinations && <UnroutedNotice ruleset={name} unrouted={saved.unrouted} />}
      {fresh && <SkippedLines problems={saved.warnings} sources={deployed.sources} />}
      {outdated && (
        <Notice
          tone="warning"
          action={
            <Button size="small" onClick={() => update({ tab: null, compare: "true" })}>
              Compare
            </Button>
          }
        >
          Version {deployed.version} was deployed while you were editing. Your draft would overwrite its changes to the
          files that you edited.
        </Notice>
      )}
      {ruleset?.state === "retired" && <RetiredNotice ruleset={name} />}
      {ruleset && ruleset.state !== "retired" && (
        <StillClosedNotice ruleset={name} isPaused={ruleset.state === "paused"} />
      )}
      {ruleset && <Reads ruleset={name} version={ruleset.version} onlyHeld={!fresh} />}
      <EngineSwitchNotice from={ruleset && deployed.engine} to={engine} />
      <ConventionsSwitchNotice from={ruleset && deployed.conventions} to={conventions} />
      <FeedNotice ruleset={name} />
      {deployed.skipped.length > 0 && <Skipped skipped={deployed.skipped} />}
    </div>
  );
}

function FeedNotice({ ruleset }: { ruleset: string }) {
  const feed = useQuery(feedsQuery(useTenant().tenant)).data?.find((feed) => feed.ruleset === ruleset);
  if (!feed) return null;
  const action = (
    <LinkButton size="small" to={`/feeds/${ruleset}`}>
      Show the feed
    </LinkButton>
  );
  return (
    <Notice action={action}>
      This ruleset follows <Text value={feed.source} mono />. Its next update replaces any edits.{" "}
      {feed.status.state !== "current" && <FeedBadge state={feed.status.state} />}
    </Notice>
  );
}

function Skipped({ skipped }: { skipped: Schemas["SkippedRule"][] }) {
  return (
    <Notice>
      <details className="rules-skipped">
        <summary>{plural(skipped.length, "rule or file", "rules or files")} did not compile and will not run.</summary>
        <div tabIndex={0}>
          {skipped.map(({ path, line, rule, message }, index) => (
            <div key={index}>
              <Text value={`${path}:${line}${rule ? ` ${rule}` : ""}: ${message}`} mono />
            </div>
          ))}
        </div>
      </details>
    </Notice>
  );
}
