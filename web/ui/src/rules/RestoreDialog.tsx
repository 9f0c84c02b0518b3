// Shows what an earlier version would lose, before it becomes the draft.

import type { Schemas } from "../api/client";
import { Button, Dialog, Notice } from "../ui";
import { LossCheck } from "./test/LossCheck";

interface RestoreDialogProps {
  stored: Schemas["RulesetSources"];
  currentVersion: number;
  /** Whether the editor has changes that are not deployed. */
  hasDraft: boolean;
  onRestore: () => void;
  onClose: () => void;
}

export function RestoreDialog({ stored, currentVersion, hasDraft, onRestore, onClose }: RestoreDialogProps) {
  const { name, version, sources, engine, conventions } = stored;
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button variant={hasDraft ? "danger" : "primary"} onClick={onRestore}>
        {hasDraft ? "Replace draft" : "Restore as draft"}
      </Button>
    </>
  );
  return (
    <Dialog title={`Restore version ${version}`} wide onClose={onClose} footer={footer}>
      {hasDraft && (
        <Notice tone="warning">Version {version} will replace the changes that you have not deployed.</Notice>
      )}
      <LossCheck ruleset={name} version={currentVersion} sources={sources} engine={engine} conventions={conventions} />
    </Dialog>
  );
}
