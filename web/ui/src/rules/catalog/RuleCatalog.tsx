// Searches, filters and sorts the rules of all rulesets.

import "./catalog.css";

import { SearchX } from "lucide-react";
import type { ReactNode } from "react";

import type { Schemas } from "../../api/client";
import { formatCount, plural } from "../../lib/format";
import { useUrlParams } from "../../lib/url";
import { Button, describe, EmptyState, Notice, Query, SearchInput, Segmented, ShowMore } from "../../ui";
import type { Ruleset } from "../queries";
import { filterOf, LEVELS, type RuleFilter, useRules } from "./list";
import { RuleActions } from "./RuleActions";
import { RuleTable } from "./RuleTable";
import { useSelection } from "./selection";

type Found = Schemas["FoundRules"];

/** Searches are fast, so results can follow the typing closely. */
const SEARCH_DELAY_MS = 80;
const STATES = [
  { value: "", label: "All" },
  { value: "false", label: "Enabled" },
  { value: "true", label: "Disabled" },
];
const NO_FILTER = { q: null, ruleset: null, severity: null, disabled: null };

/** `children` are shown above the table. */
export function RuleCatalog({ rulesets, children }: { rulesets: Ruleset[]; children: ReactNode }) {
  const [params] = useUrlParams();
  const filter = filterOf(params);
  const list = useRules(filter);
  const selection = useSelection(JSON.stringify({ ...filter, sort: undefined, order: undefined }), list.items);
  const isStale = list.query.isPlaceholderData;
  const retired = filter.ruleset ? 0 : rulesets.filter(({ state }) => state === "retired").length;
  return (
    <>
      <Filters filter={filter} rulesets={rulesets} found={list.first} />
      <div className="table-scroll" aria-busy={isStale}>
        {children}
        <Query query={{ data: list.first, error: list.query.error, refetch: list.query.refetch }}>
          {(found) => (
            <>
              <Gaps found={found} />
              {list.items.length > 0 ? (
                <RuleTable rules={list.items} filter={filter} selection={selection} />
              ) : (
                <NoRules found={found} retired={retired} />
              )}
              <ShowMore list={list} noun="rules" />
            </>
          )}
        </Query>
      </div>
      {selection.rules.length > 0 && (
        <RuleActions selection={selection} filter={filter} total={list.first?.total ?? 0} />
      )}
    </>
  );
}

function Filters({ filter, rulesets, found }: { filter: RuleFilter; rulesets: Ruleset[]; found: Found | undefined }) {
  const [params, update] = useUrlParams();
  const isUnknown = filter.ruleset && !rulesets.some(({ name }) => name === filter.ruleset);
  return (
    <div className="toolbar catalog-toolbar">
      <SearchInput
        label="Search rules"
        placeholder="Search names, tags, metadata and strings"
        delayMs={SEARCH_DELAY_MS}
        value={params.get("q") ?? ""}
        onChange={(q) => update({ q }, { replace: true })}
      />
      <select
        aria-label="Filter by ruleset"
        value={filter.ruleset ?? ""}
        onChange={({ target }) => update({ ruleset: target.value })}
      >
        <option value="">All rulesets</option>
        {isUnknown && <option>{filter.ruleset}</option>}
        {rulesets.map(({ name, state }) => (
          <option key={name} value={name}>
            {state === "active" ? name : `${name} (${state})`}
          </option>
        ))}
      </select>
      <select
        aria-label="Filter by severity"
        value={filter.severity ?? ""}
        onChange={({ target }) => update({ severity: target.value })}
      >
        <option value="">Any severity</option>
        {LEVELS.map((level) => (
          <option key={level} value={level}>
            {level.replace(/^./, (letter) => letter.toUpperCase())}
          </option>
        ))}
        <option value="none">No severity</option>
      </select>
      <Segmented
        label="Rule state"
        value={String(filter.disabled ?? "")}
        options={STATES}
        onChange={(disabled) => update({ disabled })}
      />
      <span className="spacer" />
      <span className="muted small num" role="status">
        {found && found.total < found.searched && `${formatCount(found.total)} of `}
        {found && plural(found.searched, "rule")}
      </span>
    </div>
  );
}

/** Reports the rulesets that were not searched, and the columns that may be incomplete. */
function Gaps({ found: { warnings, notes, pending, coverage } }: { found: Found }) {
  const counts = coverage?.warnings ?? [];
  return (
    <div className="rules-notices">
      {[...warnings, ...notes].map((warning) => (
        <Notice key={warning} tone="warning">
          {describe(warning)}
        </Notice>
      ))}
      {counts.length > 0 && <Notice title="Counts of findings may be incomplete">{describe(counts.join("; "))}</Notice>}
      {pending && <Notice>Costs and last changes are still being read.</Notice>}
    </div>
  );
}

function NoRules({ found: { searched, warnings }, retired }: { found: Found; retired: number }) {
  const [, update] = useUrlParams();
  const action = searched > 0 && <Button onClick={() => update(NO_FILTER)}>Clear filters</Button>;
  const title = warnings.length > 0 ? "No rule matches in the rulesets that were searched" : "No rule matches";
  return (
    <EmptyState
      icon={SearchX}
      title={searched > 0 || warnings.length > 0 ? title : "No rules are deployed"}
      action={action}
    >
      {searched > 0 && `Searched ${plural(searched, "deployed rule")}. `}
      {retired > 0 && `This excludes ${plural(retired, "retired ruleset")}, which you can select in the filter.`}
    </EmptyState>
  );
}
