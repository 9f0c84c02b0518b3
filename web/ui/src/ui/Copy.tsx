// Values with a button that copies them.

import { Check, Copy } from "lucide-react";
import { useEffect, useState } from "react";

import { shortHash } from "../lib/shortHash";
import { IconButton } from "./Button";
import { toast } from "./Toasts";

/** Copies `value`. `label` names the button, such as "Copy SHA-256". */
export function CopyButton({ value, label }: { value: string; label: string }) {
  const [copied, setCopied] = useState(false);
  useEffect(() => {
    if (!copied) return;
    const timer = setTimeout(() => setCopied(false), 1500);
    return () => clearTimeout(timer);
  }, [copied]);

  async function copy() {
    try {
      await navigator.clipboard.writeText(value);
      setCopied(true);
    } catch {
      toast("The browser denied access to the clipboard. Select the text to copy it.");
    }
  }

  return <IconButton icon={copied ? Check : Copy} label={copied ? "Copied" : label} onClick={copy} />;
}

export function Hash({ value, full, name = "SHA-256" }: { value: string; full?: boolean; name?: string }) {
  return (
    <span className="hash">
      <span className="mono" title={full ? undefined : value}>
        {full ? value : `${shortHash(value)}…`}
      </span>
      <CopyButton value={value} label={`Copy ${name}`} />
    </span>
  );
}

/** A block of text to copy, such as a command. */
export function Code({ children, name = "command" }: { children: string; name?: string }) {
  return (
    <div className="code">
      <pre>{children}</pre>
      <CopyButton value={children} label={`Copy ${name}`} />
    </div>
  );
}
