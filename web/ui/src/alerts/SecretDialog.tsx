// Shows a webhook's signing secret once.

import { Button, Code, Dialog, Notice } from "../ui";

export function SecretDialog({ secret, onClose }: { secret: string; onClose: () => void }) {
  const footer = (
    <Button variant="primary" onClick={onClose}>
      Done
    </Button>
  );
  return (
    <Dialog title="Signing secret" wide onClose={onClose} footer={footer}>
      <Notice tone="warning">Copy the secret now. It cannot be shown again.</Notice>
      <Code name="secret">{secret}</Code>
      <p className="muted">
        The receiver uses it to verify the <code>webhook-signature</code> header, with any Standard Webhooks library.
      </p>
    </Dialog>
  );
}
