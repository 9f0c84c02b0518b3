// The menu that filters findings by the time at which they were first seen.

import { Clock } from "lucide-react";
import { useState } from "react";

import { earliestNow } from "../api/client";
import { useUrlParams } from "../lib/url";
import { Button, Dialog, Field, Menu } from "../ui";

const PRESET_HOURS = { "Last hour": 1, "Last 24 hours": 24, "Last 7 days": 7 * 24, "Last 30 days": 30 * 24 };

export function TimeFilter() {
  const [, update] = useUrlParams();
  const [range, setRange] = useState<{ since: string; until: string }>();
  const presets = Object.entries(PRESET_HOURS).map(([label, hours]) => ({
    label,
    onSelect: () => update({ since: new Date(earliestNow() - hours * 3_600_000).toISOString(), until: null }),
  }));
  const toUtc = (local: string) => local && new Date(local).toISOString();

  return (
    <>
      <Menu
        label="Time"
        trigger={
          <>
            <Clock /> Time
          </>
        }
        items={[
          { label: "Any time", onSelect: () => update({ since: null, until: null }) },
          ...presets,
          { label: "Custom range…", onSelect: () => setRange({ since: "", until: "" }) },
        ]}
      />
      {range && (
        <Dialog
          title="Custom time range"
          onClose={() => setRange(undefined)}
          onSubmit={() => {
            update({ since: toUtc(range.since), until: toUtc(range.until) });
            setRange(undefined);
          }}
          footer={
            <Button type="submit" variant="primary">
              Apply
            </Button>
          }
        >
          <Field label="From">
            <input
              type="datetime-local"
              max="9999-12-31T00:00"
              value={range.since}
              onChange={({ target }) => setRange({ ...range, since: target.value })}
            />
          </Field>
          <Field label="Until" hint="Times are in your time zone. Leave a field empty for no limit.">
            <input
              type="datetime-local"
              min={range.since}
              max="9999-12-31T00:00"
              value={range.until}
              onChange={({ target }) => setRange({ ...range, until: target.value })}
            />
          </Field>
        </Dialog>
      )}
    </>
  );
}
