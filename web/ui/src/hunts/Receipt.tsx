// Shows how the files of a hunt divide into outcomes.

import "./hunts.css";

import { formatCount, formatPercent, plural } from "../lib/format";
import { type Outcome, receiptParts } from "./outcomes";
import type { Hunt } from "./queries";

interface ReceiptProps {
  hunt: Hunt;
  selected?: string;
  onSelect?: (outcome: Outcome) => void;
}

/** One bar with a part for each outcome. A part has a minimum width, so that a single file stays visible. */
export function ReceiptBar({ hunt, selected, onSelect }: ReceiptProps) {
  const parts = receiptParts(hunt);
  const summary = parts.map(({ count, label }) => `${formatCount(count)} ${label.toLowerCase()}`).join(", ");
  return (
    <div
      className={onSelect ? "receipt-bar receipt-large" : "receipt-bar"}
      role="img"
      aria-label={summary || "No files"}
    >
      {parts.map(({ outcome, count, label }) => (
        <span
          key={outcome}
          data-outcome={outcome}
          data-selected={outcome === selected || undefined}
          title={`${label}: ${plural(count, "file")}`}
          style={{ flexGrow: (count / hunt.files) * 1000 }}
          onClick={() => onSelect?.(outcome)}
        >
          {outcome === "pending" && (
            <span className="receipt-uncommitted" style={{ width: `${(hunt.uncommitted_files / count) * 100}%` }} />
          )}
        </span>
      ))}
    </div>
  );
}

/** The bar with a button for each of its parts. */
export function Receipt({ hunt, selected, onSelect }: Required<Omit<ReceiptProps, "selected">> & ReceiptProps) {
  return (
    <>
      <ReceiptBar hunt={hunt} selected={selected} onSelect={onSelect} />
      <div className="receipt-legend" role="group" aria-label="Outcomes">
        {receiptParts(hunt).map(({ outcome, count, label }) => (
          <button
            key={outcome}
            type="button"
            data-outcome={outcome}
            aria-pressed={outcome === selected}
            onClick={() => onSelect(outcome)}
          >
            <span className="receipt-name">{label}</span>{" "}
            <span className="receipt-count num">{formatCount(count)}</span>{" "}
            <span className="muted small num">{formatPercent(count / hunt.files)}</span>
          </button>
        ))}
      </div>
    </>
  );
}
