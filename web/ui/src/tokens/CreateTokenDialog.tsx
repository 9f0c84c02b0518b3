// Creates an API token and shows its secret once.

import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import { api, queryClient, type Schemas, tenantUrl, unwrap } from "../api/client";
import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, Code, Dialog, ErrorNotice, Field, Notice } from "../ui";

type Role = Schemas["UserRole"];

/** The roles from lowest to highest. */
const ROLES: Record<Role, string> = {
  viewer: "Sees progress and receipts.",
  analyst: "Also pushes rules, scans files, and reads and triages findings.",
  curator: "Also adds corpora anywhere and downloads files.",
  admin: "Also reads the audit log and manages the tenant's tokens.",
};
const HINTS = {
  ...ROLES,
  ingest: "Only sends change events and uploads files. It cannot read anything.",
  verdict: "Only gets the verdict of a file.",
};
const LIFETIME_DAYS = [1, 7, 30, 90, 365];

export function CreateTokenDialog({ onClose }: { onClose: () => void }) {
  const { tenant, role: ownRole } = useTenant();
  const roles = Object.keys(ROLES).slice(0, Object.keys(ROLES).indexOf(ownRole) + 1);
  const [name, setName] = useState("");
  const [role, setRole] = useState<keyof typeof HINTS>(ownRole === "viewer" ? "viewer" : "analyst");
  const [days, setDays] = useState(90);
  const rights = role === "ingest" ? { ingest_only: true } : role === "verdict" ? { verdict_only: true } : { role };
  const create = useMutation({
    mutationFn: () =>
      unwrap(
        api.POST("/tenants/{tenant}/tokens", {
          params: { path: { tenant } },
          body: { name: name.trim(), expires_in_days: days, ...rights },
        }),
      ),
    onSuccess: () => void queryClient.invalidateQueries({ queryKey: [tenant, "tokens"] }),
    // The response holds the secret.
    gcTime: 0,
  });

  if (create.data) return <SecretDialog created={create.data} onClose={onClose} />;
  return (
    <Dialog
      title="New API token"
      onClose={onClose}
      onSubmit={() => create.isPending || create.mutate()}
      footer={
        <>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="primary" busy={create.isPending}>
            Create token
          </Button>
        </>
      }
    >
      <Field label="Name">
        <input
          required
          maxLength={100}
          placeholder="siem-export"
          spellCheck={false}
          value={name}
          onChange={({ target }) => setName(target.value)}
        />
      </Field>
      <Field label="Role" hint={HINTS[role]}>
        <select value={role} onChange={({ target }) => setRole(target.value as typeof role)}>
          {roles.map((role) => (
            <option key={role}>{role}</option>
          ))}
          {ownRole !== "viewer" && <option value="ingest">Ingest only (events and uploads)</option>}
          {ownRole !== "viewer" && <option value="verdict">Verdicts only</option>}
        </select>
      </Field>
      <Field label="Expires after">
        <select value={days} onChange={({ target }) => setDays(Number(target.value))}>
          {LIFETIME_DAYS.map((days) => (
            <option key={days} value={days}>
              {plural(days, "day")}
            </option>
          ))}
        </select>
      </Field>
      <ErrorNotice error={create.error} />
    </Dialog>
  );
}

function SecretDialog({
  created: { token, secret },
  onClose,
}: {
  created: Schemas["CreatedToken"];
  onClose: () => void;
}) {
  const { tenant } = useTenant();
  const example = token.ingest_only
    ? `-H "Content-Type: application/octet-stream" --data-binary @sample.bin \\\n  "${location.origin}${tenantUrl(tenant, "/uploads", { name: "sample.bin" })}"`
    : token.verdict_only
      ? `"${location.origin}${tenantUrl(tenant, "/corpora")}/CORPUS/verdict?key=KEY&etag=ETAG"`
      : `${location.origin}${tenantUrl(tenant, "/hunts")}`;
  return (
    <Dialog
      title="Token created"
      wide
      onClose={onClose}
      footer={
        <Button variant="primary" onClick={onClose}>
          Done
        </Button>
      }
    >
      <Notice tone="warning">Copy the token now. It cannot be shown again.</Notice>
      <Code name="token">{secret}</Code>
      <p className="muted">
        To try it, set <code>DRAGNET_TOKEN</code> to the token and run:
      </p>
      <Code>{`curl -H "Authorization: Bearer $DRAGNET_TOKEN" \\\n  ${example}`}</Code>
    </Dialog>
  );
}
