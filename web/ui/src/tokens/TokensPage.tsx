// Lists and revokes API tokens.

import { useMutation, useQuery } from "@tanstack/react-query";
import { KeyRound, Plus } from "lucide-react";
import { useState } from "react";

import { api, API_ROOT, queryClient, type Schemas, unwrap } from "../api/client";
import { visible } from "../lib/text";
import { useTenant } from "../session/tenant";
import { Badge, Button, Card, Dialog, EmptyState, ErrorNotice, Page, Query, Text, Time, toast } from "../ui";
import { CreateTokenDialog } from "./CreateTokenDialog";

type Token = Schemas["Token"];

const EXPIRY_WARNING_MS = 14 * 86_400_000;

export function TokensPage() {
  const { tenant, role } = useTenant();
  const [creating, setCreating] = useState(false);
  const [revoking, setRevoking] = useState<Token>();
  const query = useQuery({
    queryKey: [tenant, "tokens"],
    queryFn: () => unwrap(api.GET("/tenants/{tenant}/tokens", { params: { path: { tenant } } })),
  });
  return (
    <Page
      title="API tokens"
      actions={
        <Button variant="primary" icon={Plus} onClick={() => setCreating(true)}>
          New token
        </Button>
      }
    >
      <p className="muted">
        A token lets a program use the HTTP API in this tenant. The{" "}
        <a href={`${API_ROOT}/openapi.json`}>OpenAPI document</a> describes every endpoint.
      </p>
      <Card title={role === "admin" ? "All tokens of this tenant" : "Your tokens"} flush>
        <Query query={query}>
          {({ items }) =>
            items.length > 0 ? (
              <TokenTable tokens={items} onRevoke={setRevoking} />
            ) : (
              <EmptyState icon={KeyRound} title="No tokens yet">
                Create one for each script or integration, so that you can revoke them separately.
              </EmptyState>
            )
          }
        </Query>
      </Card>
      {creating && <CreateTokenDialog onClose={() => setCreating(false)} />}
      {revoking && <RevokeDialog token={revoking} onClose={() => setRevoking(undefined)} />}
    </Page>
  );
}

function TokenTable({ tokens, onRevoke }: { tokens: Token[]; onRevoke: (token: Token) => void }) {
  return (
    <table className="table" aria-label="API tokens">
      <thead>
        <tr>
          <th>Name</th>
          <th>Role</th>
          <th>Owner</th>
          <th>Created</th>
          <th>Expires</th>
          <th>
            <span className="sr-only">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>
        {tokens.map((token) => (
          <tr key={token.id}>
            <td className="fill">
              <Text value={token.name} truncate />
            </td>
            <td>
              <TokenRole token={token} />
            </td>
            <td className="muted">
              <Text value={token.owner} />
            </td>
            <td className="muted">
              <Time value={token.created_at} />
            </td>
            <td className="muted">
              <Expiry time={token.expires_at} />
            </td>
            <td>
              <Button size="small" aria-label={`Revoke ${visible(token.name)}`} onClick={() => onRevoke(token)}>
                Revoke
              </Button>
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function TokenRole({ token: { role, effective_role, ingest_only, verdict_only } }: { token: Token }) {
  return (
    <div className="row">
      <Badge>{ingest_only ? "ingest only" : verdict_only ? "verdicts only" : role}</Badge>
      {effective_role !== role && (
        <span className="row" title="A token has no more rights than its owner last had.">
          <Badge tone="warning">{effective_role ? `limited to ${effective_role}` : "suspended"}</Badge>
        </span>
      )}
    </div>
  );
}

function Expiry({ time }: { time: string }) {
  const remaining = Date.parse(time) - Date.now();
  if (remaining < 0) return <Badge tone="warning">Expired</Badge>;
  return (
    <div className="row">
      <Time value={time} />
      {remaining <= EXPIRY_WARNING_MS && <Badge tone="warning">Expires soon</Badge>}
    </div>
  );
}

function RevokeDialog({ token: { id, name }, onClose }: { token: Token; onClose: () => void }) {
  const { tenant } = useTenant();
  const revoke = useMutation({
    mutationFn: () => unwrap(api.DELETE("/tenants/{tenant}/tokens/{id}", { params: { path: { tenant, id } } })),
    onSuccess: () => {
      toast(`Revoked ${name}`);
      onClose();
    },
    onSettled: () => queryClient.invalidateQueries({ queryKey: [tenant, "tokens"] }),
  });
  return (
    <Dialog
      title={`Revoke ${visible(name)}?`}
      onClose={onClose}
      footer={
        <>
          <Button onClick={onClose}>Cancel</Button>
          <Button variant="danger" busy={revoke.isPending} onClick={() => revoke.mutate()}>
            Revoke token
          </Button>
        </>
      }
    >
      <p>Programs that use this token lose access within seconds. This cannot be undone.</p>
      <ErrorNotice error={revoke.error} />
    </Dialog>
  );
}
