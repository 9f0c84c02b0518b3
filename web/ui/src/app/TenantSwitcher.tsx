// The menu that changes the current tenant.

import { Building2, Check, ChevronsUpDown, Plus } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import type { Schemas } from "../api/client";
import { finishSaving } from "../findings/decisions";
import { useGo } from "../lib/url";
import { Button, Dialog, Field, Menu, Text } from "../ui";

export function TenantSwitcher({ session, tenant }: { session: Schemas["Session"]; tenant: string }) {
  const go = useGo();
  const [path] = useLocation();
  const [other, setOther] = useState<string>();

  // Filters and names belong to one tenant, so only the section is kept.
  function open(name: string) {
    const section = path.split("/")[1] ?? "";
    setOther(undefined);
    // Decisions that fail stay listed in every tenant.
    void finishSaving(session.user).then(() =>
      go(`/${section === "files" ? "findings" : section}?tenant=${encodeURIComponent(name)}`),
    );
  }

  const items = session.tenants.map(({ name }) => ({
    label: name,
    icon: name === tenant ? Check : Building2,
    onSelect: () => open(name),
  }));
  if (session.other_tenants) items.push({ label: "Other tenant…", icon: Plus, onSelect: () => setOther("") });

  return (
    <>
      <Menu
        label={`Dragnet ${tenant}, switch tenant`}
        className="tenant-switcher"
        items={items}
        trigger={
          <>
            <img src="/favicon.svg" alt="" width={28} height={28} />
            <span className="sidebar-label spacer">
              <strong>Dragnet</strong>
              <span className="muted small">
                <Text value={tenant} truncate />
              </span>
            </span>
            <ChevronsUpDown className="sidebar-label muted" />
          </>
        }
      />
      {other !== undefined && (
        <Dialog
          title="Open another tenant"
          onClose={() => setOther(undefined)}
          onSubmit={() => open(other.trim())}
          footer={
            <Button type="submit" variant="primary">
              Open
            </Button>
          }
        >
          <Field label="Tenant name" hint="A new tenant is created with its first corpus or ruleset.">
            <input required spellCheck={false} value={other} onChange={(event) => setOther(event.target.value)} />
          </Field>
        </Dialog>
      )}
    </>
  );
}
