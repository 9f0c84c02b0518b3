// A table whose rows become stacks of labelled values in a narrow window.

import { type ComponentProps, type RefObject, useLayoutEffect, useRef } from "react";

import { classes } from "../lib/classes";

type TableProps = Omit<ComponentProps<"table">, "ref"> & { ref?: RefObject<HTMLTableElement | null> };

export function Table({ className, ref: given, ...props }: TableProps) {
  const own = useRef<HTMLTableElement>(null);
  const ref = given ?? own;
  // CSS cannot read a column's heading, so each cell gets a copy.
  useLayoutEffect(() => {
    if (!ref.current?.tHead) return;
    const [head, ...rows] = ref.current.rows;
    const labels = [...(head?.cells ?? [])].map((cell) => (cell.querySelector(".sr-only") ? "" : cell.textContent));
    for (const cell of rows.flatMap((row) => [...row.cells])) cell.dataset.label = labels[cell.cellIndex] ?? "";
  });
  return <table ref={ref} className={classes("table table-stacked", className)} {...props} />;
}
