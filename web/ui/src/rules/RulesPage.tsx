// The Rules page: the table of all rules, and the list of rulesets.

import "./rules.css";

import { useQuery } from "@tanstack/react-query";
import { Braces, Plus } from "lucide-react";

import { useHotkeys } from "../lib/hotkeys";
import { useGo, useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, EmptyState, Page, Query, Segmented } from "../ui";
import { RuleCatalog } from "./catalog/RuleCatalog";
import { useDrafts } from "./drafts";
import { NewRulesetDialog } from "./NewRulesetDialog";
import { type Ruleset, rulesetsQuery } from "./queries";
import { RulesetList, RulesetShortcuts } from "./RulesetList";

const TABS = [
  { value: "", label: "All rules" },
  { value: "rulesets", label: "Rulesets" },
];

export function RulesPage() {
  const { tenant, can } = useTenant();
  const go = useGo();
  const [params, update] = useUrlParams();
  const rulesets = useQuery(rulesetsQuery(tenant));
  const [drafts] = useDrafts();
  const [readable, editable] = [can("Scan/ReadRuleset"), can("Scan/PutRuleset")];
  // Only the list of rulesets has a filter by state.
  const tab = !readable || params.get("tab") === "rulesets" || params.has("state") ? "rulesets" : "";
  const create = () => update({ new: "template" });
  useHotkeys({ n: editable && create });

  function content(all: Ruleset[]) {
    const draftNames = editable ? drafts.map(({ name }) => name) : [];
    if (all.length + draftNames.length === 0) return <NoRulesets editable={editable} />;
    if (tab === "rulesets" || all.length === 0) return <RulesetList rulesets={all} drafts={draftNames} />;
    return (
      <RuleCatalog rulesets={all}>
        <RulesetShortcuts rulesets={all} drafts={draftNames} />
      </RuleCatalog>
    );
  }

  const actions = (
    <>
      {readable && Boolean(rulesets.data?.length) && (
        <Segmented
          label="View"
          value={tab}
          options={TABS}
          onChange={(tab) => go(tab ? `/rules?tab=${tab}` : "/rules")}
        />
      )}
      {editable && (
        <Button variant="primary" icon={Plus} onClick={create}>
          New ruleset
        </Button>
      )}
    </>
  );
  return (
    <Page title="Rules" actions={actions} flush>
      <Query query={rulesets}>{content}</Query>
      {editable && params.has("new") && (
        <NewRulesetDialog
          from={params.get("new") === "example" ? "example" : "template"}
          onClose={() => update({ new: null }, { replace: true })}
        />
      )}
    </Page>
  );
}

function NoRulesets({ editable }: { editable: boolean }) {
  const [, update] = useUrlParams();
  const action = editable && <Button onClick={() => update({ new: "example" })}>Start from an example</Button>;
  return (
    <EmptyState icon={Braces} title="No rulesets yet" action={action}>
      A ruleset is a set of YARA rules. Once deployed, it scans your existing files and then each new one.
    </EmptyState>
  );
}
