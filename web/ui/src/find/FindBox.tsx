// The search box in the sidebar.

import "./find.css";

import { Search } from "lucide-react";
import { type ClipboardEvent, useRef, useState } from "react";

import { useHotkeys } from "../lib/hotkeys";
import { useGo } from "../lib/url";
import { Link } from "../ui";
import { useFind } from "./query";
import { fitsInUrl } from "./text";

export function FindBox() {
  const find = useFind();
  const go = useGo();
  const input = useRef<HTMLInputElement>(null);
  const [typed, setTyped] = useState("");
  // A narrow sidebar has only the link.
  useHotkeys({ "mod+k": () => (input.current?.offsetParent ? input.current.select() : go("/find")) });

  function submit(text: string) {
    find(text);
    setTyped("");
    input.current?.blur();
  }

  // An input would drop the line breaks of a list.
  function onPaste(event: ClipboardEvent) {
    const text = event.clipboardData.getData("text").trim();
    if (fitsInUrl(text)) return;
    event.preventDefault();
    submit(text);
  }

  return (
    <div className="find-box">
      <form
        className="search"
        onSubmit={(event) => {
          event.preventDefault();
          submit(typed);
        }}
      >
        <Search />
        <input
          ref={input}
          aria-label="Quick find"
          aria-keyshortcuts="Control+K Meta+K"
          title="Find hashes, rules, hosts, paths and finding IDs (Ctrl+K)"
          placeholder="Hash, rule, host, ID…"
          autoComplete="off"
          spellCheck={false}
          value={typed}
          onChange={(event) => setTyped(event.target.value)}
          onPaste={onPaste}
          onKeyDown={(event) => event.key === "Escape" && event.currentTarget.blur()}
        />
      </form>
      <Link className="sidebar-link" to="/find" aria-label="Find">
        <Search />
      </Link>
    </div>
  );
}
