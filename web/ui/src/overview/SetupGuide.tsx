// Guides a tenant without findings to its first one.

import { Check } from "lucide-react";
import { type ReactNode, useState } from "react";

import type { Schemas } from "../api/client";
import { PublicFeeds } from "../feeds/PublicFeeds";
import type { Hunt } from "../hunts/queries";
import { plural } from "../lib/format";
import { load, save } from "../lib/storage";
import type { Ruleset } from "../rules/queries";
import { MARKER } from "../rules/sources";
import { useScans } from "../scan/scans";
import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Link, LinkButton, Notice } from "../ui";

interface SetupGuideProps {
  /** The active rulesets. */
  rulesets: Ruleset[];
  corpora: Schemas["Corpus"][];
  hunts: Hunt[];
  findings: number;
}

export function SetupGuide({ rulesets, corpora, hunts, findings }: SetupGuideProps) {
  const { tenant, can } = useTenant();
  const key = `guide-hidden.${tenant}`;
  const [hidden, setHidden] = useState(() => load<boolean>("localStorage", key));
  const ruleset = rulesets[0]?.name;
  // Hunts are live, so they may know of files before the corpora do.
  const listed = corpora.reduce((sum, corpus) => sum + corpus.files, 0);
  const files = listed || (hunts.find((hunt) => hunt.files > 0)?.files ?? 0);

  function hide() {
    save("localStorage", key, true);
    setHidden(true);
  }

  if (hidden && hunts.length > 0) return null;
  if (!can("Scan/PutRuleset")) {
    return (
      hunts.length === 0 && (
        <Notice title="Nothing is being scanned yet">An analyst can deploy rules and add files.</Notice>
      )
    );
  }
  const current = !ruleset ? 1 : files === 0 ? 2 : 3;
  return (
    <section className="setup" aria-labelledby="setup-title">
      <div className="row">
        <h2 id="setup-title" className="spacer">
          Get your first finding
        </h2>
        {hunts.length > 0 && (
          <Button variant="ghost" size="small" onClick={hide}>
            Hide
          </Button>
        )}
      </div>
      <p className="muted">Dragnet runs YARA rules over your files: first those that exist, then each new one.</p>
      <ol className="setup-steps">
        <Step number={1} title="Deploy a ruleset" done={Boolean(ruleset)} current={current}>
          {ruleset ? <p>{plural(rulesets.length, "ruleset is", "rulesets are")} active.</p> : <RulesStep />}
        </Step>
        <Step number={2} title="Add files" done={files > 0} current={current}>
          {files > 0 ? (
            <p>
              {plural(files, "file was", "files were")} added to <Link to="/corpora">the corpora</Link>.
            </p>
          ) : (
            <FilesStep corpora={corpora} canUpload={Boolean(ruleset)} />
          )}
        </Step>
        <Step number={3} title="Review the findings" done={findings > 0} current={current}>
          <FindingsStep ruleset={current === 3 ? ruleset : undefined} hunts={hunts} findings={findings} />
        </Step>
      </ol>
      {findings === 0 && can("Feeds/PutFeed") && (
        <div className="setup-option">
          <h3>Follow public rules</h3>
          <p className="muted">Nothing is fetched until you add the feed.</p>
          <PublicFeeds />
        </div>
      )}
      {can("Reports/PutReport") && (
        <div className="setup-option row wrap">
          <LinkButton to="/reports">Check a threat report</LinkButton>
          <p className="muted">Search your files for a report’s indicators. This needs no rules.</p>
        </div>
      )}
    </section>
  );
}

interface StepProps {
  number: number;
  title: string;
  done: boolean;
  /** The number of the step that the user should take next. */
  current: number;
  children: ReactNode;
}

function Step({ number, title, done, current, children }: StepProps) {
  return (
    <li aria-current={number === current ? "step" : undefined} data-done={done || undefined}>
      <div className="row">
        <span className="setup-number">{done ? <Check role="img" aria-label="Done" /> : number}</span>
        <h3>{title}</h3>
      </div>
      {children}
    </li>
  );
}

function RulesStep() {
  return (
    <>
      <p>Start from a template, from one of the bundled examples, or from your own YARA files.</p>
      <div className="row wrap">
        <LinkButton variant="primary" to="/rules?new=template">
          Write a rule
        </LinkButton>
        <LinkButton to="/rules?new=example">Use an example</LinkButton>
      </div>
    </>
  );
}

/** An upload is scanned before it is stored, so it needs an active ruleset. */
function FilesStep({ corpora, canUpload }: { corpora: Schemas["Corpus"][]; canUpload: boolean }) {
  const { scans, add } = useScans();
  const [upload] = scans;
  const uploadSample = () => add([new File([`This file contains a ${MARKER}.\n`], "sample.txt")], true);
  return (
    <>
      <p>
        Add a directory or bucket as a corpus.
        {canUpload && " You can also upload files, or a harmless sample that the template's rule finds."}
      </p>
      {corpora.length > 0 && (
        <p>
          No files have been listed in <Link to="/corpora">the existing corpora</Link> yet.
        </p>
      )}
      <ErrorNotice error={upload?.error} />
      <div className="row wrap">
        <LinkButton variant={canUpload ? "primary" : "secondary"} to="/?add=corpus">
          Add a corpus
        </LinkButton>
        {canUpload && <LinkButton to="/scan?store=true">Upload</LinkButton>}
        {canUpload && (
          <Button busy={upload && !upload.error} onClick={uploadSample}>
            Use a sample
          </Button>
        )}
      </div>
    </>
  );
}

/** `ruleset` is undefined until the earlier steps are done. */
function FindingsStep({ ruleset, hunts, findings }: { ruleset: string | undefined; hunts: Hunt[]; findings: number }) {
  if (findings > 0) {
    return (
      <>
        <p role="status">Your rules have produced {plural(findings, "finding")}.</p>
        <div className="row">
          <LinkButton variant="primary" to="/findings">
            Open the findings
          </LinkButton>
        </div>
      </>
    );
  }
  if (!ruleset) return <p>The hunt starts by itself. Each rule that matches a file becomes a finding.</p>;
  const running = hunts.some(({ state }) => state === "running");
  return (
    <>
      <p role="status">
        {running ? "The hunt is running." : "No file has matched yet. Change the rules, or add more files."}
      </p>
      <div className="row wrap">
        <LinkButton to="/hunts">Watch the hunt</LinkButton>
        {!running && <LinkButton to={`/rules/${ruleset}`}>Edit the rules</LinkButton>}
      </div>
    </>
  );
}
