// Pauses, resumes and removes a destination, replays findings to it, and rotates its secret.

import { Ellipsis, History, KeyRound, Pause, Play, Trash2 } from "lucide-react";
import { useState } from "react";

import { api, unwrap } from "../api/client";
import { plural } from "../lib/format";
import { useGo } from "../lib/url";
import { ConfirmDialog, Menu, toast } from "../ui";
import { FORMATS } from "./formats";
import { type Destination, useDestinationAction, useSetPaused } from "./queries";
import { SecretDialog } from "./SecretDialog";

interface DialogProps {
  destination: Destination;
  onClose: () => void;
}

export function DestinationMenu({ destination }: { destination: Destination }) {
  const { name, format, status } = destination;
  const paused = destination.paused || status.gone_at !== null;
  const [dialog, setDialog] = useState<"replay" | "rotate" | "remove">();
  const setPaused = useSetPaused(name);

  const isSigned = FORMATS[format].secret === "signing";
  const items = [
    { label: paused ? "Resume" : "Pause", icon: paused ? Play : Pause, onSelect: () => setPaused(!paused) },
    { label: "Replay findings", icon: History, onSelect: () => setDialog("replay") },
    isSigned && { label: "Rotate secret", icon: KeyRound, onSelect: () => setDialog("rotate") },
    { label: "Remove", icon: Trash2, onSelect: () => setDialog("remove") },
  ].flatMap((item) => item || []);
  const props = { destination, onClose: () => setDialog(undefined) };
  return (
    <>
      <Menu label="Destination actions" trigger={<Ellipsis />} items={items} />
      {dialog === "replay" && <ReplayDialog {...props} />}
      {dialog === "rotate" && <RotateDialog {...props} />}
      {dialog === "remove" && <RemoveDialog {...props} />}
    </>
  );
}

function ReplayDialog({ destination: { name, format, verdicts }, onClose }: DialogProps) {
  const replay = useDestinationAction(name, async (params) => {
    const queued = await unwrap(api.POST("/tenants/{tenant}/destinations/{name}/replay", { params }));
    if (queued.verdicts > 0) toast(`Queued ${plural(queued.verdicts, "verdict")} for ${name}`);
    else toast(queued.findings > 0 ? `Queued the current findings for ${name}` : "There are no findings to replay");
    onClose();
  });
  return (
    <ConfirmDialog
      title={`Replay findings to ${name}?`}
      action="Replay"
      variant="primary"
      request={replay}
      onConfirm={replay.mutate}
      onClose={onClose}
    >
      {format === "s3-tags" ? (
        "Every existing object of the corpus is tagged with its verdict. That takes 2 requests each, and S3 charges for tags."
      ) : (
        <>
          Every current finding that passes the filter is queued, including those that were already delivered.{" "}
          {format === "slack"
            ? "Slack gets a summary of them."
            : "They keep their IDs, so the receiver can drop duplicates."}
          {verdicts && " The verdict of every file is queued too."}
        </>
      )}
    </ConfirmDialog>
  );
}

function RotateDialog({ destination: { name }, onClose }: DialogProps) {
  const rotate = useDestinationAction(name, (params) =>
    unwrap(api.POST("/tenants/{tenant}/destinations/{name}/rotate-secret", { params })),
  );
  if (rotate.data) return <SecretDialog secret={rotate.data.secret} onClose={onClose} />;
  return (
    <ConfirmDialog
      title={`Rotate the secret of ${name}?`}
      action="Rotate secret"
      request={rotate}
      onConfirm={rotate.mutate}
      onClose={() => rotate.isPending || onClose()}
    >
      For 24 hours, requests are signed with both the new and the current secret. Update the receiver within that time.
    </ConfirmDialog>
  );
}

function RemoveDialog({ destination: { name, receipt }, onClose }: DialogProps) {
  const go = useGo();
  const remove = useDestinationAction(name, async (params) => {
    await unwrap(api.DELETE("/tenants/{tenant}/destinations/{name}", { params }));
    toast(`Removed ${name}`);
    go("/alerts", { replace: true });
  });
  return (
    <ConfirmDialog
      title={`Remove ${name}?`}
      action="Remove destination"
      request={remove}
      onConfirm={remove.mutate}
      onClose={onClose}
    >
      Its URL, secret and receipt are deleted.
      {receipt.pending > 0 && ` ${plural(receipt.pending, "pending alert")} will not be sent.`} Findings are not
      affected.
    </ConfirmDialog>
  );
}
