// Adds a rule or a hash list to the draft of a new or existing ruleset, and opens the editor.

import { suggestName } from "../lib/names";
import { AddToDraftDialog } from "./AddToDraftDialog";
import { isPlainList } from "./hashList";
import { withoutExtension } from "./sources";

interface NewRuleDialogProps {
  /** The suggested name of the new file. It gets a number if the ruleset has a file with that name. */
  fileName: string;
  /** YARA rules or a hash list. */
  source: string;
  onClose: () => void;
}

export function NewRuleDialog({ fileName, source, onClose }: NewRuleDialogProps) {
  return (
    <AddToDraftDialog
      title={isPlainList(source) ? "New hash list" : "New rule"}
      suggestedName={suggestName(withoutExtension(fileName)) || "rules"}
      files={[{ path: fileName, text: source }]}
      onClose={onClose}
    />
  );
}
