// Applies a held revision, as it is or with some of its rules disabled.

import { useState } from "react";

import { api, type Schemas, unwrap } from "../api/client";
import { formatCount, plural } from "../lib/format";
import { DISABLED_HINT, MAX_REASON_CHARS, reloadOverridden } from "../rules/overrides";
import { useTenant } from "../session/tenant";
import { Button, Dialog, ErrorNotice, Field, Notice, Text, toast } from "../ui";
import { useFeedAction } from "./queries";
import { describePoll, shortRevision } from "./revisions";

const NAMED_RULES = 5;

interface AcceptDialogProps {
  ruleset: string;
  /** The revision as the user saw it, so that a later one cannot be accepted unseen. */
  blocked: Schemas["BlockedRevision"];
  /** The rules to disable. */
  without?: Schemas["HeldRule"][];
  onClose: () => void;
}

export function AcceptDialog({ ruleset, blocked: { revision, review }, without = [], onClose }: AcceptDialogProps) {
  const { tenant } = useTenant();
  const [reason, setReason] = useState("");
  const disables = without.length > 0;
  const stillMatching = review ? review.rules.length + review.rules_omitted - without.length : 0;
  const losing = review ? review.losses.length + review.losses_omitted : 0;

  const accept = useFeedAction(ruleset, async (params) => {
    const rules = without.map(({ rule, namespace }) => ({ rule, namespace }));
    const body: Schemas["AcceptRevision"] = disables ? { revision, without: rules, reason } : { revision };
    const request = api.POST("/tenants/{tenant}/feeds/{ruleset}/accept", { params, body });
    // The rules stay disabled if the update then fails.
    toast(describePoll(await unwrap(request).finally(() => reloadOverridden(tenant))));
    onClose();
  });
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={accept.isPending}>
        Accept update
      </Button>
    </>
  );
  const title = `Accept revision ${shortRevision(revision)}${disables ? ` without ${plural(without.length, "rule")}` : ""}?`;
  return (
    <Dialog title={title} onClose={onClose} onSubmit={() => accept.isPending || accept.mutate()} footer={footer}>
      {disables ? (
        <>
          <p>
            This disables <Text value={listRules(without)} mono />, and then deploys the next version of {ruleset}.
          </p>
          <p className="muted">{DISABLED_HINT}</p>
          <Field label="Reason">
            <textarea
              rows={2}
              required
              maxLength={MAX_REASON_CHARS}
              value={reason}
              onChange={({ target }) => setReason(target.value)}
            />
          </Field>
        </>
      ) : (
        <p>Its rules become the next version of {ruleset}, although they did not pass the feed's checks.</p>
      )}
      {stillMatching > 0 && (
        <Notice tone="warning">
          This does not disable {plural(stillMatching, "rule")} that matched known-good files.
        </Notice>
      )}
      {losing > 0 && <Notice tone="warning">This loses findings or samples of {plural(losing, "rule")}.</Notice>}
      <ErrorNotice error={accept.error} />
    </Dialog>
  );
}

function listRules(rules: Schemas["HeldRule"][]): string {
  const named = rules
    .slice(0, NAMED_RULES)
    .map(({ rule }) => rule)
    .join(", ");
  return rules.length > NAMED_RULES ? `${named} and ${formatCount(rules.length - NAMED_RULES)} more` : named;
}
