// Adds values to a review, beside the notes that name the lines that were not read.

import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import type { Schemas } from "../api/client";
import { formatCount, plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Field, Notice, toast } from "../ui";
import { Notes } from "./Indicator";
import { extract } from "./review";

interface AddValuesProps {
  notes: string[];
  onAdd: (indicators: Schemas["ReportIndicator"][]) => void;
}

export function AddValues({ notes, onAdd }: AddValuesProps) {
  const { tenant } = useTenant();
  const [text, setText] = useState("");
  const read = useMutation({
    mutationFn: () => extract(tenant, text),
    onSuccess: ({ indicators }) => {
      onAdd(indicators);
      setText("");
      const leftOut = indicators.filter(({ excluded }) => excluded).length;
      toast(
        `Added ${plural(indicators.length, "value")}${leftOut > 0 ? `; ${formatCount(leftOut)} left out by default` : ""}`,
      );
    },
  });
  return (
    <div className="columns">
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          read.mutate();
        }}
      >
        <div className="row field-with-action">
          <Field label="Add values">
            <textarea
              required
              className="mono"
              spellCheck={false}
              placeholder="One per line, also defanged"
              readOnly={read.isPending}
              value={text}
              onChange={({ target }) => setText(target.value)}
            />
          </Field>
          <Button type="submit" busy={read.isPending}>
            Add
          </Button>
        </div>
        <ErrorNotice error={read.error} />
        {read.data && read.data.notes.length > 0 && (
          <Notice tone="warning">
            <Notes notes={read.data.notes} />
          </Notice>
        )}
      </form>
      <Notes notes={notes} />
    </div>
  );
}
