// Lists the tenant's hunts as they run.

import { Radar, SearchX } from "lucide-react";

import { useUrlParams } from "../lib/url";
import { Button, EmptyState, LinkButton, Page, Query, SearchInput, Segmented } from "../ui";
import { HuntTable } from "./HuntTable";
import { exceptions } from "./outcomes";
import { type Hunt, useLiveHunts } from "./queries";
import { LiveStatus } from "./Status";

const VIEWS = [
  { value: "", label: "All", shows: () => true },
  { value: "current", label: "Current", shows: (hunt: Hunt) => hunt.state !== "retired" },
  { value: "running", label: "Running", shows: (hunt: Hunt) => hunt.state === "running" },
  { value: "caught_up", label: "Caught up", shows: (hunt: Hunt) => hunt.state === "caught_up" },
  {
    value: "problems",
    label: "With problems",
    shows: (hunt: Hunt) => exceptions(hunt) + hunt.partial_files + hunt.warnings.length > 0,
  },
];

export function HuntsPage() {
  const { hunts, connection } = useLiveHunts();
  return (
    <Page title="Hunts" actions={<LiveStatus connection={connection} />} flush>
      <Query query={hunts}>
        {(all) =>
          all.length > 0 ? (
            <FilteredHunts all={all} />
          ) : (
            <EmptyState icon={Radar} title="No hunts yet" action={<LinkButton to="/">Continue the setup</LinkButton>}>
              A hunt runs one ruleset over one corpus. It starts as soon as you have both.
            </EmptyState>
          )
        }
      </Query>
    </Page>
  );
}

function FilteredHunts({ all }: { all: Hunt[] }) {
  const [params, update] = useUrlParams();
  const search = params.get("q") ?? "";
  const view = VIEWS.find(({ value }) => value === params.get("view"));
  const shown = all
    .filter((hunt) => `${hunt.ruleset} ${hunt.corpus}`.includes(search.trim().toLowerCase()))
    .filter((hunt) => !view || view.shows(hunt))
    .filter((hunt) =>
      (["ruleset", "corpus"] as const).every((key) => !params.get(key) || params.get(key) === hunt[key]),
    )
    .sort((a, b) => a.ruleset.localeCompare(b.ruleset) || a.corpus.localeCompare(b.corpus));
  const clear = () => update({ q: null, view: null, ruleset: null, corpus: null });
  return (
    <>
      <div className="toolbar">
        <SearchInput label="Search hunts" value={search} onChange={(q) => update({ q }, { replace: true })} />
        <NameFilter field="ruleset" label="Ruleset" any="All rulesets" hunts={all} />
        <NameFilter field="corpus" label="Corpus" any="All corpora" hunts={all} />
        <span className="spacer" />
        <Segmented label="View" value={view?.value ?? ""} options={VIEWS} onChange={(view) => update({ view })} />
      </div>
      {shown.length > 0 ? (
        <div className="table-scroll">
          <HuntTable hunts={shown} />
        </div>
      ) : (
        <EmptyState
          icon={SearchX}
          title="No hunt matches these filters"
          action={<Button onClick={clear}>Clear filters</Button>}
        />
      )}
    </>
  );
}

function NameFilter({
  field,
  label,
  any,
  hunts,
}: {
  field: "ruleset" | "corpus";
  label: string;
  any: string;
  hunts: Hunt[];
}) {
  const [params, update] = useUrlParams();
  const value = params.get(field) ?? "";
  const names = [...new Set([value, ...hunts.map((hunt) => hunt[field])])].filter(Boolean).sort();
  return (
    <select
      className="hunts-filter"
      aria-label={label}
      value={value}
      onChange={(event) => update({ [field]: event.target.value })}
    >
      <option value="">{any}</option>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}
