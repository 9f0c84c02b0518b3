// Labelled inputs.

import { Search } from "lucide-react";
import {
  cloneElement,
  type ReactElement,
  type ReactNode,
  useEffect,
  useEffectEvent,
  useId,
  useRef,
  useState,
} from "react";

import { useHotkeys } from "../lib/hotkeys";
import { Kbd } from "./Badge";

const DEBOUNCE_MS = 200;

interface FieldProps {
  label: string;
  hint?: ReactNode;
  children: ReactElement<{ id?: string; "aria-describedby"?: string }>;
}

export function Field({ label, hint, children }: FieldProps) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {cloneElement(children, { id, "aria-describedby": hint ? `${id}-hint` : undefined })}
      {hint && (
        <div id={`${id}-hint`} className="muted small">
          {hint}
        </div>
      )}
    </div>
  );
}

interface SearchInputProps {
  label: string;
  value: string;
  /** Called when the user pauses or presses Enter. */
  onChange: (value: string) => void;
  placeholder?: string;
  /** The length of a pause. */
  delayMs?: number;
}

/** The page's search box, which the "/" key focuses. */
export function SearchInput({ label, value, onChange, placeholder = label, delayMs = DEBOUNCE_MS }: SearchInputProps) {
  const ref = useRef<HTMLInputElement>(null);
  const [typed, setTyped] = useState<string>();
  useHotkeys({ "/": () => ref.current?.select() });

  function commit() {
    if (typed !== undefined) onChange(typed);
    setTyped(undefined);
  }

  const onPause = useEffectEvent(commit);
  useEffect(() => {
    if (typed === undefined) return;
    const timer = setTimeout(() => onPause(), delayMs);
    return () => clearTimeout(timer);
  }, [typed, delayMs]);

  return (
    <div className="search">
      <Search />
      <input
        ref={ref}
        type="search"
        aria-label={label}
        placeholder={placeholder}
        spellCheck={false}
        value={typed ?? value}
        onChange={(event) => setTyped(event.target.value)}
        onBlur={commit}
        onKeyDown={(event) => {
          if (event.key !== "Enter" && event.key !== "Escape") return;
          event.preventDefault();
          event.currentTarget.blur();
        }}
      />
      <Kbd>/</Kbd>
    </div>
  );
}

interface SegmentedProps<T> {
  label: string;
  value: T;
  options: readonly { value: T; label: ReactNode }[];
  onChange: (value: T) => void;
}

/** A choice among a few options that are all visible. */
export function Segmented<T extends string>({ label, value, options, onChange }: SegmentedProps<T>) {
  return (
    <div className="segmented" role="group" aria-label={label}>
      {options.map((option) => (
        <button
          key={option.value}
          type="button"
          aria-pressed={option.value === value}
          onClick={() => onChange(option.value)}
        >
          {option.label}
        </button>
      ))}
    </div>
  );
}

interface CheckboxProps {
  label: string;
  checked: boolean;
  disabled?: boolean;
  onChange: (checked: boolean) => void;
}

export function Checkbox({ label, checked, disabled, onChange }: CheckboxProps) {
  return (
    <label className="checkbox row">
      <input
        type="checkbox"
        checked={checked}
        disabled={disabled}
        onChange={(event) => onChange(event.target.checked)}
      />
      {label}
    </label>
  );
}

/** Optional fields that can be collapsed. `open` is only the initial state. The group opens if a field is invalid. */
export function FieldGroup({ title, open = false, children }: { title: string; open?: boolean; children: ReactNode }) {
  const [initiallyOpen] = useState(open);
  return (
    <details
      className="field-group"
      open={initiallyOpen}
      onInvalidCapture={({ currentTarget }) => (currentTarget.open = true)}
    >
      <summary className="muted">{title}</summary>
      <div className="stack">{children}</div>
    </details>
  );
}
