// Offers well-known public rule feeds. Choosing one only fills in the dialog for a new feed.

import { useState } from "react";

import { Button } from "../ui";
import { FeedDialog } from "./FeedDialog";
import type { Values } from "./values";

const FEEDS = [
  {
    title: "Signature-Base",
    ruleset: "signature-base",
    repository: "https://github.com/Neo23x0/signature-base",
    path: "yara",
    description: "The rules of the LOKI and THOR Lite scanners.",
    licence: "Detection Rule License 1.1, unless a rule names another",
  },
  {
    title: "ReversingLabs",
    ruleset: "reversinglabs",
    repository: "https://github.com/reversinglabs/reversinglabs-yara-rules",
    path: "yara",
    description: "Rules for malware families.",
    licence: "MIT",
  },
  {
    title: "ESET",
    ruleset: "eset",
    repository: "https://github.com/eset/malware-ioc",
    path: "",
    description: "Rules from ESET’s published investigations.",
    licence: "BSD 2-Clause",
  },
];

export function PublicFeeds() {
  const [preset, setPreset] = useState<Partial<Values>>();
  return (
    <>
      <ul className="fields" aria-label="Public feeds">
        {FEEDS.map(({ title, ruleset, repository, path, description, licence }) => (
          <li key={ruleset}>
            <Button onClick={() => setPreset({ ruleset, url: `${repository}.git`, path, skipInvalid: true })}>
              Follow {title}…
            </Button>
            <p>{description}</p>
            <p className="muted small">
              Licence:{" "}
              <a href={`${repository}/blob/HEAD/LICENSE`} target="_blank" rel="noreferrer">
                {licence}
              </a>
            </p>
          </li>
        ))}
      </ul>
      {preset && <FeedDialog preset={preset} onClose={() => setPreset(undefined)} />}
    </>
  );
}
