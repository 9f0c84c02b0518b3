// Warns about rules whose findings reach no destination, and offers the remedy.

import { useState } from "react";

import type { Schemas } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, LinkButton, Notice } from "../ui";
import { DefaultSeverityDialog, type SeveritySetting } from "./DefaultSeverity";

interface UnroutedNoticeProps {
  ruleset: string;
  unrouted: Schemas["Unrouted"];
  title?: string;
}

export function UnroutedNotice({ ruleset, unrouted, title }: UnroutedNoticeProps) {
  const { can } = useTenant();
  const [editing, setEditing] = useState(false);
  const { message, has_destinations } = unrouted;
  const suggested = (unrouted.suggested_default_severity ?? undefined) as SeveritySetting | undefined;
  const action = (
    <>
      {suggested && can("Policy/SetDefaultSeverity") && (
        <Button size="small" onClick={() => setEditing(true)}>
          Set a default severity
        </Button>
      )}
      <LinkButton size="small" to="/alerts">
        Show destinations
      </LinkButton>
    </>
  );
  return (
    <>
      <Notice tone={has_destinations ? "warning" : undefined} title={title} action={action}>
        {message.charAt(0).toUpperCase() + message.slice(1)}.
      </Notice>
      {editing && <DefaultSeverityDialog ruleset={ruleset} suggested={suggested} onClose={() => setEditing(false)} />}
    </>
  );
}
