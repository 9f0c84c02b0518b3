// Lists the parts of uploaded files that were left out or could not be read.

import { Notice, Text } from "../ui";

export function FileNotes({ notes }: { notes: string[] }) {
  if (notes.length === 0) return null;
  return (
    <Notice tone="warning">
      {notes.map((note, index) => (
        <div key={index}>
          <Text value={note} />
        </div>
      ))}
    </Notice>
  );
}
