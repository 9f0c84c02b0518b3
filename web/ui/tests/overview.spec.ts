import { join } from "node:path";

import { compilerStatus } from "./support/editor";
import { CONTENT, series, writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

test("guides a new user from an empty tenant to a first finding", async ({ page, signIn, checkAccessibility }) => {
  await signIn({ tenant: newTenant() });
  const guide = page.getByRole("region", { name: "Get your first finding" });
  await expect(guide).toBeVisible();
  await checkAccessibility();

  await guide.getByRole("link", { name: "Write a rule" }).click();
  await page.getByLabel("Name").fill("first");
  await page.getByRole("button", { name: "Open in editor" }).click();
  await expect(compilerStatus(page)).toHaveText("1 rule compiles");
  await page.getByRole("button", { name: "Deploy" }).click();
  await page.getByRole("button", { name: "Deploy version 1" }).click();
  await page.getByRole("link", { name: "Add files" }).click();

  await guide.getByRole("button", { name: "Use a sample" }).click();
  await guide.getByRole("link", { name: "Open the findings" }).click();
  await expect(page.getByRole("row", { name: "first_marker" })).toContainText("sample.txt");
});

test("the empty overview offers feeds and a report, and adds nothing by itself", async ({ page, signIn }) => {
  const tenant = newTenant();
  // The feed must never reach the server, which would fetch it.
  const sent: unknown[] = [];
  await page.route("**/api/v1/tenants/*/feeds/*", (route) => {
    sent.push(route.request().postDataJSON());
    return route.abort();
  });
  await signIn({ tenant });
  await expect(page.getByRole("list", { name: "Public feeds" }).getByRole("listitem")).toHaveText([
    /Licence: Detection Rule/,
    /Licence: MIT/,
    /Licence: BSD/,
  ]);
  await checkNarrow(page);
  await page.getByRole("button", { name: "Follow Signature-Base" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByLabel("URL", { exact: true })).toHaveValue("https://github.com/Neo23x0/signature-base.git");
  await expect(dialog.getByLabel("Path", { exact: true })).toHaveValue("yara");
  await expect(dialog.getByLabel("Skip rules that do not compile")).toBeChecked();
  await expect(dialog.getByLabel("Default severity")).toHaveValue("high");
  await expect(dialog.getByLabel("Conventions")).toHaveValue("thor");
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("link", { name: "Check a threat report" }).click();
  await expect(page.getByText("No reports yet")).toBeVisible();
  expect(sent).toEqual([]);
});

test("changes a corpus's limits and filters, and keeps its other settings", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", series(1, "notes-#.txt", CONTENT.clean), "--max-file-size", "1KiB");
  await signIn({ role: "curator", tenant });
  await page.getByRole("button", { name: "Settings of files" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("Scan only some of its files").click();
  await dialog.getByLabel("Exclude").fill("tmp/**");
  await dialog.getByText("Size limits and archives").click();
  await dialog.getByLabel("Unpacked size per archive").fill("1.5");
  await checkNarrow(page);
  cluster.run("--tenant", tenant, "corpus", "set", "files", "--max-file-size", "2KiB");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog).toBeHidden();
  const corpus = await page.request.get(`/api/v1/tenants/${tenant}/corpora/files`);
  expect(await corpus.json()).toMatchObject({
    exclude: ["tmp/**"],
    max_file_bytes: 2048,
    archives: { enabled: true, max_depth: 8, max_total_bytes: 1.5 * 2 ** 30 },
  });
});

test("adds and removes a corpus", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const directory = join(cluster.dir, tenant, "<b>Case Files");
  writeFiles(directory, series(3, "notes-#.txt", CONTENT.clean));
  await signIn({ role: "curator", tenant, path: "/?add=corpus" });
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Location").fill("relative/path");
  await dialog.getByRole("button", { name: "Add corpus" }).click();
  await expect(dialog.getByRole("alert")).toContainText("absolute");

  await dialog.getByLabel("Location").fill(directory);
  await expect(dialog.getByLabel("Name")).toHaveValue("b-case-files");
  await dialog.getByText("Scan only some of its files").click();
  await dialog.getByLabel("Exclude").fill("notes-01.txt\n");
  await dialog.getByText("Size limits and archives").click();
  await dialog.getByLabel("Largest file").fill("1024");
  await dialog.getByRole("button", { name: "Add corpus" }).click();
  const row = page.getByRole("table", { name: "Corpora" }).getByRole("row", { name: "b-case-files" });
  await expect(row.getByRole("cell", { name: "2", exact: true })).toBeVisible();
  const corpus = await page.request.get(`/api/v1/tenants/${tenant}/corpora/b-case-files`);
  expect(await corpus.json()).toMatchObject({ all_hashes: true, max_file_bytes: 2 ** 30, max_container_bytes: 0 });

  await row.getByRole("button", { name: "Remove b-case-files" }).click();
  await dialog.getByRole("button", { name: "Remove corpus" }).click();
  await expect(dialog).toBeHidden();
  await expect(row).toBeHidden();
});

test("a curator sets gating rulesets, and sees why files are held", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", series(1, "notes-#.txt", CONTENT.clean), "--no-archives");
  cluster.pushRules(tenant, "intrusions");
  const settings = page.getByRole("button", { name: "Settings of files" });
  const dialog = page.getByRole("dialog");
  const field = dialog.getByRole("textbox", { name: "Gating rulesets" });
  const corpora = page.getByRole("table", { name: "Corpora" });
  const save = async () => {
    const sent = page.waitForRequest((request) => request.method() === "PATCH");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog).toBeHidden();
    return (await sent).postDataJSON();
  };

  await signIn({ role: "curator", tenant });
  await settings.click();
  await field.fill("typo intrusions");
  await dialog.getByText("Size limits and archives").click();
  await expect(dialog.getByLabel("Scan inside archives")).toBeChecked();
  await expect(dialog.getByLabel("Scan inside archives")).toBeDisabled();
  expect(await save()).toMatchObject({ archives: { enabled: true } });
  await expect(corpora).toContainText("Holding files: gating ruleset typo does not exist");
  await expect(page.getByRole("table", { name: "Needs attention" })).toContainText("Corpus files is holding files");

  await settings.click();
  await expect(field).toHaveValue("intrusions, typo");
  expect(await save()).not.toHaveProperty("gating_rulesets");
  await settings.click();
  await field.clear();
  expect(await save()).toMatchObject({ gating_rulesets: [] });
  await expect(corpora).not.toContainText("Holding files");

  await signIn({ role: "analyst", tenant, path: "/?add=corpus" });
  await expect(dialog.getByLabel("Location")).toBeVisible();
  await expect(field).toBeHidden();
});

test("shows each role its part of the overview", async ({ page, signIn, checkAccessibility }) => {
  const sections = page.getByRole("main").getByRole("heading", { level: 2 });
  const shared = ["Corpora", "Workers", "Members", "Datasets", "Background jobs"];
  await signIn();
  await expect(sections).toHaveText([
    "Needs attention",
    "Open by severity",
    "Last 30 days",
    "Recent findings",
    ...shared,
    "Recent activity",
  ]);
  await expect(page.getByRole("region", { name: "Members" }).getByRole("listitem")).toHaveCount(3);
  await expect(page.getByRole("region", { name: "Datasets" })).toContainText("inventory");
  await expect(page.getByRole("table", { name: "Recent findings" }).getByRole("rowheader")).toHaveCount(5);
  await checkAccessibility();
  await page.getByRole("link", { name: "in corpus mail could not be scanned" }).click();
  await expect(page).toHaveURL(/\/hunts\/\w+\/mail\?/);

  await signIn({ role: "viewer" });
  await expect(sections).toHaveText(["Needs attention", ...shared]);
  await expect(page.getByRole("link", { name: "Add corpus" })).toBeHidden();
  await expect(page.getByRole("button", { name: /^Remove/ })).toBeHidden();
});

test("offers to retry when the overview fails to load", async ({ page, signIn }) => {
  const error = { code: "internal", message: "the state is unreadable" };
  await page.route("**/corpora", (route) => route.fulfill({ status: 500, json: { error } }));
  await signIn();
  await expect(page.getByRole("alert")).toContainText("The state is unreadable");
  await page.unrouteAll();
  await page.getByRole("button", { name: "Try again" }).click();
  await expect(page.getByRole("table", { name: "Corpora" })).toContainText("web-servers");
});

test("lists what needs attention, and the checks that failed", async ({ page, signIn }) => {
  const items = [
    { kind: "failing_destination", name: "siem", corpus: null, message: "destination siem is failing: <b>", count: 2 },
    { kind: "held_feed", name: "community", corpus: null, message: "feed community holds an update", count: null },
  ];
  await page.route("**/attention", (route) => route.fulfill({ json: { items, errors: ["failed to list the hunts"] } }));
  await signIn();
  const table = page.getByRole("table", { name: "Needs attention" });
  await expect(table.getByRole("row")).toHaveText([
    "Failing destinationDestination siem is failing: <b>2 pending alerts",
    "Held updateFeed community holds an update",
  ]);
  await expect(table.getByRole("link").first()).toHaveAttribute("href", "/alerts/siem?tenant=default");
  await expect(table.getByRole("link").last()).toHaveAttribute("href", "/feeds/community?tenant=default");
  await expect(page.getByText("Failed to list the hunts")).toBeVisible();
});

test("lists a failing background job first", async ({ page, signIn }) => {
  await page.route("**/overview", async (route) => {
    const json = await (await route.fetch()).json();
    Object.assign(json.jobs.at(-1), { failures: 2, last_success_at: null, error: "403 Forbidden" });
    await route.fulfill({ json });
  });
  await signIn();
  const jobs = page.getByRole("region", { name: "Background jobs" }).getByRole("listitem");
  await expect(jobs.first()).toContainText(/2 failures · No success yet.*403 Forbidden/);
  await expect(jobs.filter({ hasText: "storage_probe" })).toContainText("OK");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("warns before the token that sends a corpus's events expires", async ({ page, signIn, checkAccessibility }) => {
  const events_warning = "the token that sends events expires in 3 days";
  const [last_event_at, token_expires_at] = [0, 3].map((days) => new Date(Date.now() + days * 86_400_000));
  await page.route("**/corpora", async (route) => {
    const json = await (await route.fetch()).json();
    Object.assign(json.items[0].discovery, { events_warning, last_event_at, token_expires_at });
    await route.fulfill({ json });
  });
  await signIn({ tenant: "research" });
  await expect(page.getByRole("table", { name: "Corpora" })).toContainText(`Events: ${events_warning}`);
  await checkAccessibility();
  await page.getByRole("button", { name: "Settings of honeypot" }).click();
  await expect(page.getByRole("dialog")).toContainText(
    /Last event.*Token expiry\s*in 3d\s*The token that sends events/,
  );
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("each number of findings opens a list of that length", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  const files = { ...series(4, "miner-#.json", CONTENT.miner), ...series(2, "note-#.txt", CONTENT.note) };
  cluster.addCorpus(tenant, "files", files);
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?severity=medium" });
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("of 4");
  await page.keyboard.type("j3");
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("of 3");
  await page.getByRole("link", { name: "Miner_Pool_Config" }).first().click();
  await page.getByRole("button", { name: "Assign to me" }).click();
  await expect(page.getByRole("button", { name: "Unassign" })).toBeVisible();

  await page.goto("/");
  const severities = page.getByRole("region", { name: "Open by severity" });
  const trend = page.getByRole("region", { name: "Last 30 days" });
  await expect(severities.getByRole("link", { name: "high 0" })).toBeVisible();
  await checkAccessibility();
  for (const [parent, name, count] of [
    [page.getByRole("group", { name: "Open findings" }), "5", 5],
    [page.getByRole("group", { name: "Assigned to me" }), "1", 1],
    [severities, "critical 2", 2],
    [trend, "5 open", 5],
    [trend, "1 closed", 1],
  ] as const) {
    await parent.getByRole("link", { name, exact: true }).click();
    await expect(page.getByRole("navigation", { name: "Pages" })).toContainText(`1–${count} of ${count}`);
    await page.goBack();
  }
  await page.getByRole("group", { name: "Files" }).getByRole("link", { name: "6" }).click();
  await expect(page.getByRole("table", { name: "Corpora" })).toBeInViewport();
  await page.getByRole("group", { name: "Hunts" }).getByRole("link", { name: "1" }).click();
  await expect(page.getByRole("heading", { name: "Hunts", level: 1 })).toBeVisible();
});

test("says that no open findings is incomplete if a file was not scanned", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", { "large.bin": Buffer.alloc(4096) }, "--max-file-size", "1KiB");
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant });
  const notice = page.getByRole("status").filter({ hasText: "No open findings, but the results are incomplete" });
  await expect(notice).toContainText("1 file could not be scanned");
});
