// Shows the server's reasons why a value matched nothing.

import type { ReactNode } from "react";

import type { Schemas } from "../api/client";
import { describe, Notice } from "../ui";

type Hint = Schemas["Hint"];

/** A server of an earlier release sends no hints. */
export function Hints({ hints = [], action }: { hints?: Hint[]; action?: (hint: Hint) => ReactNode }) {
  return hints.map((hint) => (
    <Notice key={hint.message} tone="warning" action={action?.(hint)}>
      <span>
        <WithCommands message={hint.message} />
      </span>
    </Notice>
  ));
}

/** Shows a message as a sentence, with the commands between backticks as code. */
export function WithCommands({ message }: { message: string }) {
  const parts = describe(message).split("`");
  return <>{parts.map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}.</>;
}
