import { readFileSync, utimesSync } from "node:fs";
import { join } from "node:path";

import type { Page } from "@playwright/test";

import { choose } from "./support/editor";
import { program } from "./support/program";
import { archive, CONTENT, noise, series, sha256, writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

const DOMAIN = "sync.heron-updates.example.net";
const PDB_PATH = 'C:\\build\\"heron" }\\x86\\loader.pdb';
const LOADER = program({ library: "a.dll", pdbPath: PDB_PATH, text: "first stage" });
/** Shares only its imports and its PDB path with the loader, so the report does not find it. */
const VARIANT = program({ library: "a.dll", pdbPath: PDB_PATH, text: "second stage" });
const BEACON = program({ library: "b.dll", pdbPath: "beacon.pdb", text: `https://${DOMAIN.toUpperCase()}/in` });

const REPORT = `<title>Grey Heron campaign</title>
<h1>Grey Heron campaign</h1>
<p>The loader starts cmd.exe, and then contacts its server.</p>
<p>Loader: <code>${sha256(LOADER)}</code></p>
<p>Command server: ${DOMAIN.replaceAll(".", "[.]")}</p>
<p>Fallback server: fallback[.]heron-mirror[.]example[.]org</p>`;

const button = (page: Page, name: string | RegExp) => page.getByRole("button", { name, exact: true });
const answer = (page: Page) => page.getByRole("region", { name: "Answer" });
const rows = (page: Page, table: string) => page.getByRole("table", { name: table }).locator("tbody").getByRole("row");
const reportField = (page: Page) => page.getByLabel("Paste a threat report");

async function paste(page: Page, text: string) {
  await reportField(page).evaluate((field, text) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", text);
    field.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  }, text);
}

async function drop(page: Page, name: string, text: string) {
  const dataTransfer = await page.evaluateHandle(
    ({ name, text }) => {
      const transfer = new DataTransfer();
      transfer.items.add(new File([text], name));
      return transfer;
    },
    { name, text },
  );
  await reportField(page).dispatchEvent("drop", { dataTransfer });
}

test("from a PDF report to hosts, related files and an alert", async ({
  page,
  context,
  cluster,
  server,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const files = {
    "pc-01/Temp/setup.exe": LOADER,
    "pc-02/AppData/helper.exe": BEACON,
    "pc-03/Downloads/viewer.exe": VARIANT,
    "pc-04/start.bat": `cmd.exe /c ping not${DOMAIN}work\n`,
    "pc-04/update.ps1": CONTENT.script("update"),
    ...series(6, "pc-#/notes.txt", CONTENT.clean),
  };
  const directory = join(cluster.dir, tenant, "endpoints");
  writeFiles(directory, files);
  utimesSync(join(directory, "pc-01/Temp/setup.exe"), new Date(), new Date("2024-03-05T10:00:00Z"));
  cluster.addCorpus(tenant, "endpoints", {}, "--host-pattern", "{host}/", "--list-every", "1s");
  const rules = join(cluster.dir, tenant, "rules");
  writeFiles(rules, { "stages.yar": 'rule Second_Stage { strings: $a = "second stage" wide condition: $a }\n' });
  cluster.run("--tenant", tenant, "rules", "push", rules);
  cluster.waitForHunts(tenant);
  cluster.run("--tenant", tenant, "alerts", "add", "siem", "--url", `${server.origin}/alerts`);

  const printer = await context.newPage();
  await printer.setContent(REPORT);
  const buffer = await printer.pdf();
  await printer.close();
  await signIn({ role: "analyst", tenant });

  await test.step("3 actions lead to the affected hosts", async () => {
    await page.getByRole("link", { name: "Reports" }).click();
    await expect(page.getByText("No reports yet")).toBeVisible();
    await checkAccessibility();

    const chooser = page.waitForEvent("filechooser");
    await button(page, "Choose a file…").click();
    await (await chooser).setFiles({ name: "heron.pdf", mimeType: "application/pdf", buffer });
    await expect(page.getByLabel("Title")).toHaveValue("Grey Heron campaign");
    await expect(page.getByLabel(`Include ${DOMAIN}`)).toBeChecked();
    await expect(page.getByLabel("Include cmd.exe")).not.toBeChecked();
    await expect(page.getByText("One pass reads at most 11 files")).toBeVisible();
    await checkAccessibility();

    await button(page, "Check 3 indicators").click();
    await expect(answer(page)).toContainText("Affected: 2 of 3 indicators seen on 2 hosts");
    await expect(answer(page)).toContainText("The earliest modification time is Mar 5, 2024");
    await expect(rows(page, "Affected hosts")).toHaveText([new RegExp(`^pc-01${sha256(LOADER)}`), /^pc-02sync\.heron/]);
    const indicator = (text: string) => rows(page, "Indicators").filter({ hasText: text });
    await expect(indicator(sha256(LOADER))).toContainText(/Seenpc-01Hash ofsetup\.exe/);
    await expect(indicator(DOMAIN)).toContainText(/Seenpc-02Whole value inhelper\.exe/);
    await expect(indicator("fallback.heron-mirror.example.org")).toContainText("Not seen");
    const notes = page.getByRole("group", { name: "Notes", exact: true });
    await expect(notes).toBeHidden();
    await page.getByText("Notes on this answer").click();
    await expect(notes).toContainText("Text search: 11 files");
    await expect(notes).toContainText("Excluded, deleted or replaced files were not searched for text");
    await checkAccessibility();
  });
  const address = page.url();

  await test.step("a host has a page, and the inbox does not have the report", async () => {
    await rows(page, "Affected hosts").getByRole("link", { name: "pc-02" }).click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("pc-02");
    const findings = await page.request.get(`/api/v1/tenants/${tenant}/findings`);
    expect(await findings.json()).toMatchObject({ items: [{ rule: "Second_Stage" }] });
    await page.goBack();
  });

  await test.step("the loader's imphash and PDB path lead to a third host", async () => {
    await page.getByRole("link", { name: "setup.exe" }).click();
    for (const value of [PDB_PATH, /^[\da-f]{32} \(find related files\)$/]) {
      await page.getByRole("region", { name: "PE details" }).getByRole("link", { name: value }).click();
      await expect(rows(page, "Related files")).toHaveText([
        /viewer\.exe.*pc-03.*Second_Stage/,
        /setup\.exe.*pc-01None/,
      ]);
      await expect(page.getByRole("group", { name: "Matching files" })).toContainText("of 11 searched");
      if (value === PDB_PATH) await checkAccessibility();
      await page.goBack();
    }
  });

  await test.step("an active report alerts on a new file, with its label", async () => {
    await page.goto(address);
    await button(page, "Keep active").click();
    await expect(page.getByLabel("Also alert on possible matches")).not.toBeChecked();
    await button(page, "Activate").click();
    await expect(button(page, "Deactivate")).toBeVisible();
    writeFiles(directory, { "pc-06/Temp/config.ini": `server=${DOMAIN}\n` });
    const alerts = () => server.requests.map(({ body }) => body).join("");
    await expect.poll(alerts, { timeout: 30_000 }).toContain("pc-06/Temp/config.ini");
    expect(alerts()).toContain("Command server");
    expect(alerts()).not.toContain("helper.exe");
    await expect(answer(page)).toContainText("on 3 hosts");
    cluster.run("--tenant", tenant, "alerts", "remove", "siem");
  });

  await test.step("the inbox names the indicator and its label", async () => {
    await page.getByRole("link", { name: "Show findings" }).click();
    await expect(page.getByRole("row", { name: "config.ini" })).toContainText(`${DOMAIN}Command server`);
    await expect(page.getByRole("region", { name: "Filters" })).toContainText(DOMAIN);
    await checkNarrow(page);
    const inbox = page.url();
    for (const group of ["rule", "file"]) {
      await page.goto(`${inbox}&group=${group}`);
      await expect(page.getByRole("table", { name: `Findings by ${group}` })).toContainText(DOMAIN);
    }
    await page.goto(`${inbox}&group=rule`);
    await page.getByRole("link", { name: DOMAIN }).click();
    await expect(button(page, `Remove filter Rule ${DOMAIN}`)).toBeVisible();
    await page.goto(`${page.url()}&text=absent`);
    await expect(button(page, `Remove filter Rule ${DOMAIN}`)).toBeVisible();
    await page.goto(`/files/${sha256(`server=${DOMAIN}\n`)}`);
    await expect(rows(page, "Rules that matched")).toContainText([`${DOMAIN}Command server`]);
    await expect(page.getByRole("heading", { name: `Matches of ${DOMAIN}` })).toBeVisible();
  });
});

test("a report from the look-up screen is reviewed, reopened, exported and deleted", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const title = "<img src=x onerror=alert('title')>";
  cluster.addCorpus(tenant, "files", { "config.ini": `server=${DOMAIN}\n`, "start.bat": "cmd.exe /c ver\n" });
  await signIn({ role: "analyst", tenant, path: "/find" });
  await page
    .getByLabel("Hashes, a report")
    .fill(`${sha256(LOADER)}\n${DOMAIN}\nother.example.net\nThe loader starts cmd.exe, and then contacts its server.`);
  await button(page, "Find").click();
  await button(page, "Check as a report").click();

  await expect(page.getByLabel("Title")).toHaveValue("List of 3 indicators");
  await page.getByLabel("Title").fill(title);
  await page.getByLabel("Include other.example.net").uncheck();
  await button(page, "Left out by default (1)").click();
  await page.getByLabel("Include cmd.exe").check();
  await page.getByLabel("Evidence of cmd.exe").selectOption("strong");
  await page.reload();
  await expect(page.getByLabel("Include other.example.net")).not.toBeChecked();
  await button(page, "Check 3 indicators").click();
  await expect(answer(page)).toContainText("Affected: 2 of 3 indicators seen");
  await expect(answer(page)).toContainText("2 matching files have no host");
  await button(page, "Left out (1)").click();
  await expect(rows(page, "Indicators")).toHaveText([/other\.example\.net.*Left out during review/]);

  await page.getByRole("navigation", { name: "Breadcrumbs" }).getByRole("link").click();
  await page.getByRole("link", { name: title }).click();
  await rows(page, "Indicators").filter({ hasText: DOMAIN }).getByRole("button", { name: "1 file" }).click();
  await expect(page.getByRole("dialog").getByRole("listitem")).toHaveText([/Whole value inconfig\.ini.*server=sync/]);
  await checkAccessibility();
  await page.keyboard.press("Escape");

  async function exported(format: string): Promise<string> {
    const download = page.waitForEvent("download");
    await choose(page, "Export", `Export as ${format}`);
    return readFileSync(await (await download).path(), "utf8");
  }
  expect((await exported("CSV")).split("\n").find((line) => line.includes(DOMAIN))).toContain("config.ini");
  expect(JSON.parse(await exported("JSON"))).toMatchObject({ verdict: "seen", report: { title } });

  const address = page.url();
  await button(page, "Delete").click();
  await button(page, "Delete report").click();
  await expect(page.getByText("No reports yet")).toBeVisible();
  await page.goto(address);
  await expect(page.getByRole("alert")).toContainText("Not found");
});

test("values are corrected, added and graded, and their matches dismissed", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const files = {
    "pc-01/process.log": `started SHA256=${sha256(LOADER)} as admin\n`,
    "pc-02/tasks.txt": "run heronsvc.exe daily\n",
  };
  cluster.addCorpus(tenant, "files", files, "--host-pattern", "{host}/");
  await signIn({ role: "analyst", tenant, path: "/reports" });
  await paste(page, "heronsv.exe\nother.example.net");
  await page.getByLabel("Include other.example.net").uncheck();
  await button(page, "Correct heronsv.exe").click();
  await page.getByLabel("Value", { exact: true }).fill("heronsvc.exe");
  await button(page, "Save").click();
  await expect(page.getByLabel("Evidence of heronsvc.exe")).toHaveValue("possible");
  await page.getByLabel("Add values").fill(sha256(LOADER));
  await button(page, "Add").click();
  await expect(page.getByLabel(`Include ${sha256(LOADER)}`)).toBeChecked();
  await expect(page.getByLabel("Include other.example.net")).not.toBeChecked();
  await checkNarrow(page);
  await button(page, "Check 2 indicators").click();

  await expect(answer(page)).toContainText("1 more indicator has possible matches");
  await expect(answer(page)).toContainText("Affected: 1 of 2 indicators seen on 1 host");
  await expect(rows(page, "Affected hosts")).toHaveText([/^pc-01/]);
  await page.getByText("Hosts with possible matches (1)").click();
  await expect(rows(page, "Hosts with possible matches")).toHaveText([/^pc-02heronsvc\.exe/]);

  await test.step("the list, the hosts, the file and the search box show the matches", async () => {
    const sightings = rows(page, "Found by reports");
    await page.goto("/hosts");
    await expect(rows(page, "Hosts")).toHaveText([/^pc-01Affected/, /^pc-02Possible matches/]);
    await page.getByRole("link", { name: "pc-01" }).click();
    await expect(sightings).toHaveText([/StrongHash recorded inprocess\.log/]);
    await checkAccessibility();
    await checkNarrow(page);
    await sightings.getByRole("link", { name: "process.log" }).click();
    await expect(sightings).toHaveText([/Strongpc-01Hash recorded in/]);
    await checkNarrow(page);
    await page.goto("/reports");
    await expect(rows(page, "Reports")).toHaveText([/Affected1Not active/]);
    await page.goto(`/find?q=${sha256(LOADER).toUpperCase()}`);
    await expect(page.getByText("Seen only by reports")).toBeVisible();
    await expect(sightings).toHaveText([/Strongpc-01Hash recorded in/]);
    await checkNarrow(page);
    await page.goto(`/find?q=${sha256(LOADER)}%0A${sha256(VARIANT)}`);
    await expect(rows(page, "Hashes")).toHaveText([/Seen only by reports/, /Not seen|Unknown/]);
    await page.goto("/find?q=heronsvc[.]exe");
    await expect(sightings).toHaveText([/Possiblepc-02Whole value intasks\.txt/]);
    await sightings.getByRole("rowheader").getByRole("link").click();
  });

  const indicator = (text: string) => rows(page, "Indicators").filter({ hasText: text });
  const dialog = page.getByRole("dialog");
  await indicator("Hash recorded in").getByRole("button", { name: "1 file" }).click();
  await expect(dialog).toContainText(`started SHA256=${sha256(LOADER)} as admin`);
  await checkNarrow(page);
  await dialog.getByRole("button", { name: "Dismiss", exact: true }).click();
  await expect(dialog.getByRole("button", { name: "Undo" })).toBeVisible();
  await button(page, "Close").click();
  await expect(answer(page)).toContainText("Possible matches: 1 of 2 indicators seen on 1 host");
  await expect(rows(page, "Affected hosts")).toHaveCount(0);
  await checkAccessibility();

  await indicator("heronsvc.exe").getByRole("button", { name: "Dismiss" }).click();
  await expect(answer(page)).toContainText("All matches dismissed: 2 of 2 indicators seen");
  await indicator("heronsvc.exe").getByRole("button", { name: "Undo" }).click();
  await expect(answer(page)).toContainText("Possible matches");

  await button(page, "Keep active").click();
  await page.getByLabel("Also alert on possible matches").check();
  await button(page, "Activate").click();
  await expect(page.getByText("all matches send alerts")).toBeVisible();
  for (const name of ["Reports", "Hosts"]) {
    await page.goto(`/${name.toLowerCase()}`);
    await expect(page.getByRole("table", { name })).toBeVisible();
    await checkNarrow(page);
  }
});

test("a host whose collection is too large is named until the limit is raised", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const members = { ...series(4, "data-#.bin", (id) => noise(id, 2000)), "config.ini": `server=${DOMAIN}\n` };
  const files = { "pc-01/triage.tar.gz": archive(join(cluster.dir, tenant, "scratch"), members) };
  cluster.addCorpus(tenant, "fleet", files, "--host-pattern", "{host}/", "--max-file-size", "4KiB");
  await signIn({ role: "curator", tenant, path: "/reports" });
  await paste(page, DOMAIN);
  await button(page, "Check 1 indicator").click();
  const unsearched = rows(page, "Hosts with unsearched files");
  await expect(unsearched).toHaveText([/^pc-01triage\.tar\.gz.*too large/]);
  await expect(answer(page)).toContainText(/Unknown.*1 host has files that were not searched/);
  await checkAccessibility();
  await checkNarrow(page);

  const address = page.url();
  await page.goto("/corpora");
  await button(page, "Settings of fleet").click();
  await page.getByText("Size limits and archives").click();
  await page.getByLabel("Largest container").fill("1");
  await button(page, "Save").click();
  await expect(page.getByRole("dialog")).toBeHidden();
  await page.goto(address);
  // A search that has not been closed yet rescans the file by itself.
  await page.addLocatorHandler(button(page, "Search remaining files"), (it) => it.click(), { times: 1 });
  await expect(answer(page)).toContainText("Affected: 1 of 1 indicator seen on 1 host");
  await expect(unsearched).toHaveCount(0);
  await page.goto(`/find?q=${DOMAIN}`);
  await rows(page, "Found by reports").getByRole("link", { name: "config.ini" }).click();
  await expect(page).toHaveURL(new RegExp(`/files/${sha256(members["config.ini"])}`));
});

test("an answer with unfinished look-ups is reloaded", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", { "config.ini": `server=${DOMAIN}\n` });
  await signIn({ role: "analyst", tenant, path: "/reports" });
  await paste(page, DOMAIN);
  await button(page, "Check 1 indicator").click();
  await expect(answer(page)).toContainText("Affected");
  await expect(page.getByRole("progressbar")).toBeHidden();
  await page.route("**/api/v1/tenants/*/reports/*", async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, gaps: [{ kind: "unfinished", permanent: false }] } });
  });
  await page.reload();
  await expect(page.getByText("Look-ups are still running")).toBeVisible();
  await page.unrouteAll({ behavior: "wait" });
  await expect(page.getByText("Look-ups are still running")).toBeHidden();

  await test.step("so is the list of reports", async () => {
    await page.route("**/api/v1/tenants/*/reports", (route) => route.fulfill({ json: { items: [] } }));
    await page.goto("/reports");
    await expect(page.getByText("No reports yet")).toBeVisible();
    await page.unrouteAll({ behavior: "wait" });
    await expect(rows(page, "Reports")).toHaveText([/Affected/], { timeout: 30_000 });
  });
});

test("a dropped list of thousands of hashes is shown in steps and can be filtered", async ({ page, signIn }) => {
  const hashes = Array.from({ length: 5000 }, (_, index) => sha256(String(index)));
  await signIn({ role: "analyst", tenant: "research", path: "/reports" });
  await drop(page, "hashes.txt", hashes.join("\r\n"));
  await expect(rows(page, "Indicators")).toHaveCount(100);
  await page.getByLabel("Filter indicators").fill(sha256("4999").toUpperCase());
  await page.getByLabel("Include the 1 matching indicator").click();
  await button(page, "Check 4,999 indicators").click();
  await expect(answer(page)).toContainText("Not seen: 0 of 4,999 indicators found", { timeout: 60_000 });
  await expect(answer(page)).toContainText("Checked 1 corpus with 3 files");
  await button(page, "Show more (4,899 left)").click();
  await expect(rows(page, "Indicators")).toHaveCount(200);
  await button(page, "Delete").click();
  await button(page, "Delete report").click();
  await expect(page.getByText("No reports yet")).toBeVisible();
});

test("a search above the read budget is unknown until a curator approves it", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const files = { ...series(4, "log-#.txt", (id) => id.repeat(500)), "config.ini": `server=${DOMAIN}\n` };
  cluster.addCorpus(tenant, "files", files);
  cluster.pushRules(tenant, "webshells");
  cluster.waitForHunts(tenant);
  cluster.run("--tenant", tenant, "corpus", "set", "files", "--read-budget", "1KiB");
  await signIn({ role: "analyst", tenant, path: "/reports" });
  await paste(page, `# Grey Heron, week 12\n${DOMAIN}`);
  await expect(page.getByLabel("Title")).toHaveValue("Grey Heron, week 12");
  await button(page, "Check 1 indicator").click();
  await expect(page.getByText("Held by the read budget of files")).toBeVisible();
  await expect(answer(page)).toContainText("Unknown: 0 of 1 indicator found so far");
  await expect(button(page, "Approve")).toBeHidden();
  await expect(page.getByText("dragnet rules approve")).toBeHidden();

  await signIn({ role: "curator", tenant, path: page.url() });
  await button(page, "Approve").click();
  await expect(answer(page)).toContainText("Affected: 1 of 1 indicator seen");
});

test("unreadable input is refused, and a viewer cannot add a report", async ({ page, signIn }) => {
  await signIn({ role: "analyst", path: "/reports" });
  await drop(page, "cut-off.pdf", "%PDF-1.7\n1 0 obj\n");
  await expect(page.getByRole("alert")).toContainText("cut-off.pdf");
  await paste(page, "Nothing to report this week");
  await expect(page.getByRole("alert")).toContainText("indicator");
  await expect(reportField(page)).toHaveValue("Nothing to report this week");

  await signIn({ role: "viewer", path: "/reports" });
  await expect(page.getByText("Your role cannot open this page")).toBeVisible();
});
