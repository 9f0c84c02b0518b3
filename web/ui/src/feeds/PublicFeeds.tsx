// Offers well-known public rule feeds. Choosing one only fills in the dialog for a new feed.

import { useState } from "react";

import { Button } from "../ui";
import { FeedDialog } from "./FeedDialog";
import type { Values } from "./values";

interface PublicFeed {
  title: string;
  repository: string;
  description: string;
  licence: string;
  values: Partial<Values>;
}

/** Most of these feeds' rules detect malware, and many state no severity. */
const COMMON: Partial<Values> = { skipInvalid: true, defaultSeverity: "high" };

const FEEDS: PublicFeed[] = [
  {
    title: "Signature-Base",
    repository: "https://github.com/Neo23x0/signature-base",
    values: { ruleset: "signature-base", path: "yara", conventions: "thor" },
    description: "The rules of the LOKI and THOR Lite scanners.",
    licence: "Detection Rule License 1.1, unless a rule names another",
  },
  {
    title: "ReversingLabs",
    repository: "https://github.com/reversinglabs/reversinglabs-yara-rules",
    values: { ruleset: "reversinglabs", path: "yara" },
    description: "Rules for malware families.",
    licence: "MIT",
  },
  {
    title: "ESET",
    repository: "https://github.com/eset/malware-ioc",
    values: { ruleset: "eset", hashLists: true },
    description: "Rules and hashes from ESET’s published investigations.",
    licence: "BSD 2-Clause",
  },
];

export function PublicFeeds() {
  const [preset, setPreset] = useState<Partial<Values>>();
  return (
    <>
      <ul className="fields" aria-label="Public feeds">
        {FEEDS.map(({ title, repository, values, description, licence }) => (
          <li key={title}>
            <Button onClick={() => setPreset({ ...COMMON, ...values, url: `${repository}.git` })}>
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
