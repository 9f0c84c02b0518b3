// Shows the state of a destination, and what to do about it.

import { useState } from "react";

import { api, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Badge, Button, ConfirmDialog, describe, Notice, Text, Time, toast } from "../ui";
import { type Destination, useDestinationAction, useSetPaused } from "./queries";

const STATES = {
  awaiting_approval: { tone: "warning", label: "Awaiting approval" },
  paused: { tone: "warning", label: "Paused" },
  caught_up: { tone: "success", label: "Caught up" },
  delivering: { tone: "accent", label: "Delivering" },
  retrying: { tone: "danger", label: "Retrying" },
} as const;

const GONE = { tone: "danger", label: "Paused: the receiver is gone (410)" } as const;

export function DeliveryBadge({ status }: { status: Schemas["DeliveryStatus"] }) {
  const { tone, label } = status.gone_at && status.state === "paused" ? GONE : STATES[status.state];
  return (
    <Badge tone={tone} dot>
      {label}
    </Badge>
  );
}

export function DeliveryNotices({ destination }: { destination: Destination }) {
  const { can } = useTenant();
  // The dialog keeps the destination as it was, so that a later change cannot be approved unseen.
  const [reviewed, setReviewed] = useState<Destination>();
  const { name, approval, paused, status } = destination;
  const setPaused = useSetPaused(name);
  const resume = can("Alerts/PutDestination") && (
    <Button size="small" onClick={() => setPaused(false)}>
      Resume
    </Button>
  );
  const approve = can("Alerts/ApproveDestination") && (
    <Button size="small" onClick={() => setReviewed(destination)}>
      Approve
    </Button>
  );
  return (
    <>
      {!approval && (
        <Notice tone="warning" action={approve}>
          Nothing is sent until an admin approves this destination. Its alerts stay pending.
          {status.error && <div>{describe(status.error)}</div>}
        </Notice>
      )}
      {paused && !status.gone_at && <Notice>Delivery is paused. Alerts stay pending until it is resumed.</Notice>}
      {status.gone_at && (
        <Notice tone="danger" title="Delivery is paused" action={resume}>
          The receiver responded with 410 Gone on <Time value={status.gone_at} exact />. Alerts stay pending until the
          destination is resumed or gets a new URL.
        </Notice>
      )}
      {approval && status.error && !status.gone_at && (
        <Notice tone="danger" title="The last attempt failed">
          {describe(status.error)}
          {status.next_attempt_at && (
            <div>
              Alerts stay pending. The next attempt is on <Time value={status.next_attempt_at} exact />.
            </div>
          )}
        </Notice>
      )}
      {status.warning && (
        <Notice tone="warning" title="Some tags need attention">
          {describe(status.warning)}
        </Notice>
      )}
      {reviewed && <ApproveDialog destination={reviewed} onClose={() => setReviewed(undefined)} />}
    </>
  );
}

function ApproveDialog({ destination, onClose }: { destination: Destination; onClose: () => void }) {
  const { name, origin, include_matches, header_names, ca_pem, role_arn } = destination;
  const approve = useDestinationAction(name, async (params) => {
    const body = { origin, role_arn: role_arn ?? undefined };
    await unwrap(api.POST("/tenants/{tenant}/destinations/{name}/approve", { params, body }));
    toast(`Approved ${name}`);
    onClose();
  });
  return (
    <ConfirmDialog
      title={`Approve ${name}?`}
      action="Approve destination"
      variant="primary"
      request={approve}
      onConfirm={approve.mutate}
      onClose={onClose}
    >
      The cluster will send file paths, hashes and rule names to <Text value={origin} mono />, even if that is an
      internal address.
      {role_arn && <strong> The cluster will assume the role {role_arn} to sign these requests.</strong>}
      {include_matches && <strong> Alerts include the matched bytes.</strong>}
      {header_names.length > 0 && ` Requests carry these secret headers: ${header_names.join(", ")}.`}
      {ca_pem && " It will trust the CA certificates in the destination's settings."}
    </ConfirmDialog>
  );
}

export function TestResult({ result }: { result: Schemas["DestinationTest"] }) {
  return result.delivered ? (
    <Notice tone="success">
      The receiver accepted the test alert with status {result.http_status} in {result.elapsed_ms} ms.
    </Notice>
  ) : (
    <Notice tone="danger" title="The test alert was not delivered">
      {describe(result.error)}
    </Notice>
  );
}
