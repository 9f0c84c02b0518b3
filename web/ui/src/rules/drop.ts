// Accepts files that are dropped on an element.

import { type DragEvent, useState } from "react";

/** Returns the properties of a drop target. It has the attribute `data-dropping` while files are over it. */
export function useFileDrop(onDrop: (files: File[]) => void) {
  const [dropping, setDropping] = useState(false);
  // The handlers capture the events, because the editor would insert a dropped file into the open one.
  function handle(event: DragEvent, over: boolean): boolean {
    if (!event.dataTransfer.types.includes("Files")) return false;
    event.preventDefault();
    event.stopPropagation();
    setDropping(over);
    return true;
  }
  return {
    "data-dropping": dropping || undefined,
    onDragOverCapture: (event: DragEvent) => handle(event, true),
    onDragLeaveCapture: (event: DragEvent) => handle(event, false),
    onDropCapture: (event: DragEvent) => handle(event, false) && onDrop([...event.dataTransfer.files]),
  };
}
