import { join } from "node:path";

import { CONTENT, IMPLANT, series, writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

test("a corpus's page leads to its hunts, findings and hosts", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const directory = cluster.addCorpus(
    tenant,
    "fleet",
    series(2, "pc-#/miner.json", CONTENT.miner),
    "--host-pattern",
    "{host}/",
  );
  cluster.addCorpus(tenant, "mail", { "mx/note.txt": CONTENT.note("mail") }, "--host-pattern", "{host}/");
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "curator", tenant, path: "/corpora" });
  const main = page.getByRole("main");
  await expect(main.getByRole("row", { name: "fleet" })).toContainText("Listed");
  await checkAccessibility();
  await checkNarrow(page);

  await main.getByRole("link", { name: "fleet" }).click();
  await expect(main.getByRole("region", { name: "Listing and events" })).toContainText(directory);
  await expect(main.getByRole("group", { name: "Files" })).toHaveText("Files2");
  await expect(main.getByRole("table", { name: "Hunts" }).getByRole("row")).toHaveText([/Ruleset/, /intrusions.*100%/]);
  await checkAccessibility();
  await checkNarrow(page);
  await main.getByRole("button", { name: "Settings" }).click();
  await page.getByRole("dialog").getByLabel("Content index").selectOption("4");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(main.getByRole("group", { name: "Content index" })).toContainText("1 of 1 segment indexed");

  await main.getByRole("link", { name: "Findings" }).click();
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("1–2 of 2");
  await page.goBack();
  await main.getByRole("link", { name: "Hosts" }).click();
  await expect(main.getByRole("rowheader")).toHaveText([/^pc-/, /^pc-/]);
  await main.getByRole("link", { name: "fleet" }).click();

  await main.getByRole("button", { name: "Remove fleet" }).click();
  await page.getByRole("button", { name: "Remove corpus" }).click();
  await expect(main.getByRole("table", { name: "Corpora" }).getByRole("rowheader")).toHaveText(["mail"]);
  await page.goto("/corpora/fleet");
  await expect(page.getByText("This corpus does not exist")).toBeVisible();
});

test("declares a dataset good or bad, and shows its version", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", { listed: IMPLANT, other: "other" }, "--dataset", "inventory:good");
  await signIn({ role: "curator", tenant, path: "/corpora/files" });
  const datasets = page.getByRole("region", { name: "Datasets" });
  await expect(datasets.getByRole("row", { name: "inventory" })).toContainText(/Known good000001-.*Now/);

  await page.getByRole("button", { name: "Settings" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByLabel("Datasets")).toHaveValue("inventory:good");
  await dialog.getByLabel("Datasets").fill("inventory:evil");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog.getByRole("alert")).toContainText("write inventory:good, inventory:bad or only inventory");
  await dialog.getByLabel("Datasets").fill("inventory:bad");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(page.getByText("dataset inventory is no longer declared good")).toBeVisible();
  await expect(datasets).toContainText(/Known bad.*Last change/);

  cluster.waitForHunts(tenant);
  const hunt = page.getByRole("table", { name: "Hunts" }).getByRole("row", { name: "known-bad" });
  await expect(hunt).toContainText(/Caught up.*100%21/);
  await checkAccessibility();
  await checkNarrow(page);
});

test("changes a corpus's limits and filters, and keeps its other settings", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", series(1, "notes-#.txt", CONTENT.clean), "--max-file-size", "1KiB");
  await signIn({ role: "curator", tenant, path: "/corpora" });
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
  await signIn({ role: "curator", tenant, path: "/corpora?add=corpus" });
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

  await signIn({ role: "curator", tenant, path: "/corpora" });
  await settings.click();
  await field.fill("typo intrusions");
  await dialog.getByText("Size limits and archives").click();
  await expect(dialog.getByLabel("Scan inside archives")).toBeChecked();
  await expect(dialog.getByLabel("Scan inside archives")).toBeDisabled();
  expect(await save()).toMatchObject({ archives: { enabled: true } });
  await expect(corpora).toContainText("Corpus files is holding files: gating ruleset typo does not exist");

  await settings.click();
  await expect(field).toHaveValue("intrusions, typo");
  expect(await save()).not.toHaveProperty("gating_rulesets");
  await settings.click();
  await field.clear();
  expect(await save()).toMatchObject({ gating_rulesets: [] });
  await expect(corpora).not.toContainText("holding files");

  await signIn({ role: "analyst", tenant, path: "/?add=corpus" });
  await expect(dialog.getByLabel("Location")).toBeVisible();
  await expect(field).toBeHidden();
});

test("warns before the token that sends a corpus's events expires", async ({ page, signIn }) => {
  const events_warning = "the token that sends events expires in 3 days";
  const [last_event_at, token_expires_at] = [0, 3].map((days) => new Date(Date.now() + days * 86_400_000));
  await page.route("**/corpora", async (route) => {
    const json = await (await route.fetch()).json();
    Object.assign(json.items[0].discovery, { events_warning, last_event_at, token_expires_at });
    await route.fulfill({ json });
  });
  await signIn({ tenant: "research" });
  await page.getByRole("link", { name: `In corpus honeypot, ${events_warning}` }).click();
  await expect(page.getByRole("table", { name: "Needs attention" })).toContainText(events_warning);
  await expect(page.getByRole("region", { name: "Listing and events" })).toContainText(
    /Last event.*Token expiry\s*in 3d/,
  );
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
