// Opens a ruleset's editor with a file chosen for its test.

import { useQuery } from "@tanstack/react-query";
import { FlaskConical } from "lucide-react";

import { joinUrl, useGo, withParams } from "../lib/url";
import { rulesetsQuery } from "../rules/queries";
import { useTenant } from "../session/tenant";
import { Menu } from "../ui";

export function TestRulesMenu({ sha256 }: { sha256: string }) {
  const { tenant, can } = useTenant();
  const go = useGo();
  const rulesets = useQuery({ ...rulesetsQuery(tenant), refetchInterval: false, enabled: can("Rules/Test") });
  const items = (rulesets.data ?? [])
    .filter(({ state }) => state !== "retired")
    .map(({ name }) => ({
      label: name,
      onSelect: () => go(joinUrl(`/rules/${encodeURIComponent(name)}`, withParams("", { files: sha256 }))),
    }));
  if (!can("Rules/Test") || items.length === 0) return null;
  const trigger = (
    <>
      <FlaskConical />
      Test rules
    </>
  );
  return <Menu label="Test rules" trigger={trigger} items={items} />;
}
