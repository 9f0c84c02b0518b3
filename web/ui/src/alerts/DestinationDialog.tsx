// Adds a destination or changes its settings.

import { api, queryClient, unwrap } from "../api/client";
import { type Form, SECRET_INPUT, useForm } from "../lib/form";
import { NAME_INPUT } from "../lib/names";
import { useGo } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, Dialog, ErrorNotice, Field, FieldGroup, toast } from "../ui";
import { type Format, FORMATS } from "./formats";
import { HeaderFields } from "./HeaderFields";
import { type Destination, destinationsQuery, useDestinationAction } from "./queries";
import { SecretDialog } from "./SecretDialog";
import { initialValues, needsApproval, putRequest, roleArn, type Values, withFormat } from "./values";

const SEVERITIES = ["informational", "low", "medium", "high", "critical"];

export function DestinationDialog({ destination, onClose }: { destination?: Destination; onClose: () => void }) {
  const { tenant, can } = useTenant();
  const go = useGo();
  const form = useForm(() => initialValues(destination));
  const { name } = form.values;
  const save = useDestinationAction(name, async (params) => {
    const body = putRequest(form.values, destination);
    const saved = await unwrap(api.PUT("/tenants/{tenant}/destinations/{name}", { params, body }));
    // The destination's page opens next, and must find it in the list.
    await queryClient.prefetchQuery(destinationsQuery(tenant));
    return saved;
  });

  function finish() {
    toast(`${destination ? "Saved" : "Added"} ${name}`);
    if (destination) onClose();
    else go(`/alerts/${name}`);
  }

  if (save.data?.generated_secret) return <SecretDialog secret={save.data.generated_secret} onClose={finish} />;
  // The dialog stays open during the request, because the response may hold the only copy of the secret.
  const close = () => save.isPending || onClose();
  const submit = () => save.mutate(undefined, { onSuccess: (saved) => saved.generated_secret || finish() });
  const approval = can("Alerts/ApproveDestination")
    ? "Saving also approves the destination."
    : destination
      ? "A change of the host, the role, the CA, header names or matched bytes needs an admin's approval."
      : "Nothing is sent until an admin approves it.";
  const footer = (
    <>
      <span className="muted small spacer">{needsApproval(form.values, destination) && approval}</span>
      <Button onClick={close}>Cancel</Button>
      <Button type="submit" variant="primary" busy={save.isPending}>
        {destination ? "Save" : "Add destination"}
      </Button>
    </>
  );
  const title = destination ? `Edit ${name}` : "New destination";
  return (
    <Dialog title={title} wide onClose={close} onSubmit={() => save.isPending || submit()} footer={footer}>
      <ReceiverFields form={form} destination={destination} />
      <Checkbox label="Alert on files that could not be scanned" {...form.flag("unscanned")} />
      <Checkbox label="Send changes of state, note and assignee, so that tickets close" {...form.flag("triage")} />
      <Checkbox label="Send the verdict of each file" {...form.flag("verdicts")} />
      <Checkbox label="Include the matched bytes, which may be confidential" {...form.flag("includeMatches")} />
      <FilterFields form={form} />
      <HeaderFields form={form} storedNames={destination?.header_names ?? []} />
      <AdvancedFields form={form} />
      <ErrorNotice error={save.error} />
    </Dialog>
  );
}

function ReceiverFields({ form, destination }: { form: Form<Values>; destination: Destination | undefined }) {
  const { tenant } = useTenant();
  const { format } = form.values;
  const { description, exampleUrl, secret } = FORMATS[format];
  const hasSecret = destination && FORMATS[destination.format].secret === secret && !destination.role_arn;
  const hasRole = roleArn(form.values) !== null;
  const keepHint = hasSecret && "Leave empty to keep the stored one, unless the host changes.";
  return (
    <>
      <div className="fields">
        <Field label="Name" hint="Lowercase letters, digits, hyphens and dots.">
          <input {...NAME_INPUT} placeholder="siem" readOnly={Boolean(destination)} {...form.text("name")} />
        </Field>
        <Field label="Format" hint={description}>
          <select value={format} onChange={({ target }) => form.set(withFormat(form.values, target.value as Format))}>
            {Object.entries(FORMATS).map(([value, { label }]) => (
              <option key={value} value={value}>
                {label}
              </option>
            ))}
          </select>
        </Field>
      </div>
      <div className="fields">
        <Field
          label="URL"
          hint={destination ? "Leave empty to keep the stored one." : "Only its host and port are shown afterwards."}
        >
          <input
            type="url"
            required={!destination}
            autoComplete="off"
            spellCheck={false}
            placeholder={destination ? `${destination.origin}/…` : exampleUrl}
            {...form.text("url")}
          />
        </Field>
        {secret === "signing" && (
          <Field label="Signing secret" hint={keepHint || "Leave empty to generate one."}>
            <input {...SECRET_INPUT} placeholder="whsec_…" {...form.text("secret")} />
          </Field>
        )}
        {secret === "access-key" && (
          <Field
            label="Access key"
            hint={hasRole ? "Not used with a role." : keepHint || "ACCESS_KEY_ID:SECRET_ACCESS_KEY"}
          >
            <input {...SECRET_INPUT} required={!hasSecret} disabled={hasRole} {...form.text("secret")} />
          </Field>
        )}
        {secret === "token" && (
          <Field label="HEC token" hint={keepHint}>
            <input {...SECRET_INPUT} required={!hasSecret} {...form.text("secret")} />
          </Field>
        )}
      </div>
      {secret === "access-key" && (
        <Field label="IAM role" hint={`The cluster assumes it instead of using a key. External ID: dragnet-${tenant}`}>
          <input spellCheck={false} placeholder="arn:aws:iam::123456789012:role/tagger" {...form.text("roleArn")} />
        </Field>
      )}
    </>
  );
}

function FilterFields({ form }: { form: Form<Values> }) {
  const { rulesets, corpora, rules, tags, minSeverity } = form.values;
  return (
    <FieldGroup title="Send only some findings" open={Boolean(rulesets || corpora || rules || tags || minSeverity)}>
      <p className="muted small">Separate alternatives with commas. A finding must match every field that is set.</p>
      <div className="fields">
        <Field label="Rulesets">
          <input spellCheck={false} placeholder="Any" {...form.text("rulesets")} />
        </Field>
        <Field label="Corpora">
          <input spellCheck={false} placeholder="Any" {...form.text("corpora")} />
        </Field>
        <Field label="Rules">
          <input spellCheck={false} placeholder="Any, or patterns such as Webshell_*" {...form.text("rules")} />
        </Field>
        <Field label="Tags">
          <input spellCheck={false} placeholder="Any" {...form.text("tags")} />
        </Field>
        <Field label="Minimum severity">
          <select {...form.text("minSeverity")}>
            <option value="">Any, or none</option>
            {SEVERITIES.map((severity) => (
              <option key={severity}>{severity}</option>
            ))}
          </select>
        </Field>
      </div>
    </FieldGroup>
  );
}

function AdvancedFields({ form }: { form: Form<Values> }) {
  const isChat = form.values.format === "slack";
  return (
    <FieldGroup title="Limits, links and certificates">
      <div className="fields">
        <Field label="Alerts per rule per hour" hint="More are held back and counted. 0 means no cap.">
          <input type="number" min={0} max={2 ** 32 - 1} placeholder={isChat ? "10" : "0"} {...form.text("cap")} />
        </Field>
        <Field label="Alerts per request" hint="1 to 1,000.">
          <input type="number" min={1} max={1000} placeholder={isChat ? "1" : "100"} {...form.text("batchSize")} />
        </Field>
      </div>
      <Field label="Address of this UI" hint="For the links in alerts. Default: the cluster's setting.">
        <input type="url" spellCheck={false} placeholder={location.origin} {...form.text("webUrl")} />
      </Field>
      <Field label="CA certificates" hint="In PEM format, if a private CA signed the receiver's certificate.">
        <textarea className="mono" spellCheck={false} {...form.text("caPem")} />
      </Field>
    </FieldGroup>
  );
}
