// Lists the tenant's corpora, and changes and removes them.

import "./corpora.css";

import { useMutation } from "@tanstack/react-query";
import { Plus, Settings, Trash2 } from "lucide-react";
import { useState } from "react";

import { api, queryClient, type Schemas, unwrap } from "../api/client";
import type { Hunt } from "../hunts/queries";
import { formatBytes, formatCount } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Badge, Card, ConfirmDialog, IconButton, Link, LinkButton, Table, Text, Time, toast } from "../ui";
import { CorpusSettingsDialog } from "./CorpusSettingsDialog";

type Corpus = Schemas["Corpus"];

export function CorporaCard({ corpora, hunts }: { corpora: Corpus[]; hunts: Hunt[] }) {
  const { can } = useTenant();
  const [removing, setRemoving] = useState<string>();
  const [editing, setEditing] = useState<string>();
  const edited = corpora.find(({ name }) => name === editing);
  const changeable = can("Scan/PutCorpus") && can("Scan/DeleteCorpus");
  const add = can("Scan/PutCorpus") && (
    <LinkButton size="small" icon={Plus} to="/?add=corpus">
      Add corpus
    </LinkButton>
  );
  return (
    <Card title="Corpora" actions={add} flush>
      {corpora.length === 0 ? (
        <p className="card-body muted">There are no corpora.</p>
      ) : (
        <Table className="corpora-table" aria-label="Corpora">
          <thead>
            <tr>
              <th>Name</th>
              <th className="fill">Location</th>
              <th className="num">Files</th>
              <th className="num">Size</th>
              <th className="num">Hunts</th>
              <th className="num">Listed</th>
              {changeable && (
                <th>
                  <span className="sr-only">Actions</span>
                </th>
              )}
            </tr>
          </thead>
          <tbody>
            {corpora.map((corpus) => (
              <CorpusRow
                key={corpus.name}
                corpus={corpus}
                hunts={hunts.filter((hunt) => hunt.corpus === corpus.name).length}
                actions={
                  changeable
                    ? { edit: () => setEditing(corpus.name), remove: () => setRemoving(corpus.name) }
                    : undefined
                }
              />
            ))}
          </tbody>
        </Table>
      )}
      {removing && <RemoveDialog name={removing} onClose={() => setRemoving(undefined)} />}
      {edited && <CorpusSettingsDialog corpus={edited} onClose={() => setEditing(undefined)} />}
    </Card>
  );
}

interface CorpusRowProps {
  corpus: Corpus;
  hunts: number;
  actions?: { edit: () => void; remove: () => void };
}

function CorpusRow({ corpus, hunts, actions }: CorpusRowProps) {
  const { name, url, files, bytes, listing_error: error, last_listed_at: listed } = corpus;
  return (
    <tr>
      <th scope="row">
        <Link to={`/hunts?corpus=${name}`}>{name}</Link>
      </th>
      <td className="fill muted">
        <Text value={url.replace(/^file:\/\//, "")} truncate />
        {error && (
          <div className="corpora-error small">
            <Text value={error} />
          </div>
        )}
        {corpus.gate_problems.length > 0 && (
          <div className="corpora-error small">
            <Text value={`Holding files: ${corpus.gate_problems.join("; ")}`} />
          </div>
        )}
        {corpus.discovery.events_error && (
          <div className="corpora-error small">
            <Text value={`Events are not arriving: ${corpus.discovery.events_error}`} />
          </div>
        )}
        {corpus.discovery.events_warning && !corpus.discovery.events_error && (
          <div className="corpora-warning small">
            <Text value={`Events: ${corpus.discovery.events_warning}`} />
          </div>
        )}
      </td>
      <td className="num">{formatCount(files)}</td>
      <td className="num muted">{formatBytes(bytes)}</td>
      <td className="num muted">{formatCount(hunts)}</td>
      <td className="num muted">
        {error ? (
          <Badge tone="danger">Failed</Badge>
        ) : listed ? (
          <Time value={listed} />
        ) : (
          <Badge tone="accent">Listing</Badge>
        )}
      </td>
      {actions && (
        <td className="corpora-action">
          <div className="row">
            <IconButton icon={Settings} label={`Settings of ${name}`} onClick={actions.edit} />
            <IconButton icon={Trash2} label={`Remove ${name}`} onClick={actions.remove} />
          </div>
        </td>
      )}
    </tr>
  );
}

function RemoveDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const { tenant } = useTenant();
  const remove = useMutation({
    mutationFn: () => unwrap(api.DELETE("/tenants/{tenant}/corpora/{name}", { params: { path: { tenant, name } } })),
    onSuccess: async ({ suspended }) => {
      await queryClient.invalidateQueries({ queryKey: [tenant, "corpora"] });
      toast(`Removed ${name}${suspended.length > 0 ? `, which suspends ${suspended.join(", ")}` : ""}`);
      onClose();
    },
  });
  return (
    <ConfirmDialog
      title={`Remove ${name}?`}
      action="Remove corpus"
      request={remove}
      onConfirm={remove.mutate}
      onClose={onClose}
    >
      Its hunts end, and its receipts and findings are no longer shown. Findings that someone works on stay in the inbox
      until they are closed. The files themselves are not deleted.
    </ConfirmDialog>
  );
}
