// Follows docs/operations/team.md. The files and commands come from that page; only names and addresses are replaced.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import type { Page } from "@playwright/test";

import { Bucket } from "./support/bucket";
import { Machine, parseVariables, repositoryFile, unitSetting } from "./support/machine";
import { freePorts } from "./support/ports";
import { CLIENT } from "./support/provider";
import { CONTENT } from "./support/samples";
import { callbackUrl, logIn, test as base } from "./support/sso";
import { CSRF_HEADER, expect } from "./support/test";
import { Traefik } from "./support/traefik";

/** A name that browsers resolve to this machine, and that the server accepts only as its public URL. */
const HOST = "dragnet.localhost";
const DAY_SECONDS = 24 * 3600;
const PORT_OFFSETS = { cluster: 0, web: 3, proxy: 4, spare: 5, metrics: 6, bucket: 7 };

interface Fixtures {
  ports: typeof PORT_OFFSETS;
  machine: Machine;
  bucket: Bucket;
  traefik: Traefik;
  /** A page in a second browser context. */
  colleague: Page;
}

const test = base.extend<Fixtures>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  ports: async ({}, use) => {
    const first = await freePorts(Object.values(PORT_OFFSETS));
    const ports = Object.entries(PORT_OFFSETS).map(([name, offset]) => [name, first + offset]);
    await use(Object.fromEntries(ports));
  },
  machine: async ({ ports }, use, testInfo) => {
    const machine = new Machine(ports.cluster);
    machine.addFolder("/srv/samples", { "upload.php": CONTENT.php("folder") });
    await use(machine);
    if (testInfo.status !== testInfo.expectedStatus) console.error(machine.journal());
    await machine.remove();
  },
  // eslint-disable-next-line no-empty-pattern -- As above.
  bucket: async ({}, use) => {
    const bucket = new Bucket();
    await use(bucket);
    await bucket.stop();
  },
  // eslint-disable-next-line no-empty-pattern -- As above.
  traefik: async ({}, use) => {
    const traefik = new Traefik();
    await use(traefik);
    await traefik.stop();
  },
  colleague: async ({ browser }, use) => {
    const context = await browser.newContext();
    await use(await context.newPage());
    await context.close();
  },
});

// The certificates are self-signed.
test.use({ ignoreHTTPSErrors: true });

/** Returns a code block of the page's section `heading`. */
function block(heading: string, language: string, index = 0): string {
  const sections = repositoryFile("docs/operations/team.md").split("\n## ");
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? "";
  const found = [...section.matchAll(new RegExp(`^\`\`\`${language}\n([^\`]*)`, "gm"))][index]?.[1];
  if (!found) throw new Error(`the section "${heading}" has no ${language} block number ${index + 1}`);
  return found;
}

/** Writes the environment file, runs the page's commands, and scans. `omitted` matches the parts to leave out. */
async function setUp(machine: Machine, ports: Fixtures["ports"], settings: string, omitted?: RegExp) {
  const options = `--port ${ports.cluster} --metrics-listen 127.0.0.1:${ports.metrics} --scanners 1`;
  const commands = (index: number) => block("Set up", "sh", index).replace(omitted ?? /^$/, "");
  machine.write("dragnet.env", `${settings}DRAGNET_UP_OPTIONS=${options}\n`);
  machine.run(commands(0));
  await expect.poll(() => machine.journal(), { timeout: 60_000 }).toContain("Dragnet is up: 1 orchestrator");
  machine.run(commands(1));
  machine.run("mkdir my-rules");
  machine.write("my-rules/webshells.yar", repositoryFile("web/ui/tests/rules/webshells.yar"));
  machine.run(commands(2).replace("--until-caught-up", "$& --timeout 60s"));
}

/** Calls the API from a page, with the page's session or else with a token. A `body` makes it a POST request. */
function call(page: Page, path: string, { token, body }: { token?: string; body?: object } = {}) {
  const headers = {
    ...CSRF_HEADER,
    "Content-Type": "application/json",
    ...(token && { Authorization: `Bearer ${token}` }),
  };
  const request = { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) };
  return page.evaluate(
    async ({ path, request }) => {
      const response = await fetch(`/api/v1${path}`, request);
      return { status: response.status, json: await response.json() };
    },
    { path, request },
  );
}

const currentUser = (page: Page) => page.getByRole("group", { name: "Current user" });
const findings = (page: Page) => page.getByRole("row").filter({ hasText: "Webshell_PHP_Request_Eval" });

test("the team recipe works with TLS, single sign-on, a bucket and backups", async ({
  page,
  colleague,
  machine,
  ports,
  bucket,
  provider,
  allowedOrigins,
}) => {
  const url = `https://${HOST}:${ports.web}`;
  allowedOrigins.push(url);
  expect(repositoryFile("docs/operations/team.md")).toContain(callbackUrl("https://dragnet.example.com:8443"));
  provider.start(callbackUrl(url), "ID token");
  const aws = await bucket.start(machine.root, ports.bucket, { "mail/attachment.php": CONTENT.php("bucket") });
  machine.run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=${HOST} -keyout tls.key -out tls.crt`);
  machine.write("client-secret", `${CLIENT.client_secret}\n`);
  const oidc = block("Set up", "yaml")
    .replace(/https:\S+/, provider.issuer)
    .replace("platform", "guests");
  machine.write("oidc.yaml", `${oidc}name: Example SSO\nscopes: [email, groups]\n`);
  const settings = block("Set up", "ini")
    .replace("https://dragnet.example.com:8443", url)
    .replace("0.0.0.0:8443", `127.0.0.1:${ports.web}`)
    .replace(/^(AWS_\w+)=.*/gm, (_, name: string) => `${name}=${aws[name]}`);
  await setUp(machine, ports, `${settings}AWS_ENDPOINT=${aws.AWS_ENDPOINT}\nAWS_ALLOW_HTTP=true\n`);

  for (const [browser, account] of [
    [page, "analyst"],
    [colleague, "visitor"],
  ] as const) {
    await browser.goto(`${url}/findings?tenant=default`);
    await logIn(browser, account);
    await expect(currentUser(browser)).toContainText(`${account}-example.com-`);
    await expect(findings(browser)).toHaveCount(2);
  }
  expect((await call(page, "/tenants/default/users")).status).toBe(403);
  expect((await call(colleague, "/tenants/default/users")).status).toBe(200);

  // The unit lets the service write only to its own directories and to this one.
  const backups = new URL(parseVariables(settings).DRAGNET_BACKUP_URL ?? "").pathname;
  expect(unitSetting("ReadWritePaths")).toContain(backups);
  machine.run(block("Back up", "sh"));
  expect(readdirSync(machine.relocate(backups))).not.toEqual([]);

  const logs = machine.relocate("/var/lib/dragnet/logs");
  const output = machine.journal() + readdirSync(logs).map((name) => readFileSync(join(logs, name), "utf8"));
  expect(output).toContain(`The web UI is at ${url}/`);
  for (const secret of ["login#", CLIENT.client_secret, aws.AWS_SECRET_ACCESS_KEY])
    expect(output).not.toContain(secret);
  expect(machine.journal()).not.toContain("the web UI is at");
});

test("the team recipe works behind a proxy, with links that a removal ends", async ({
  page,
  colleague,
  machine,
  ports,
  traefik,
  allowedOrigins,
}) => {
  const url = `https://${HOST}:${ports.proxy}`;
  allowedOrigins.push(url);
  const common = block("Set up", "ini").replace(/^(DRAGNET_WEB|AWS)_.*\n/gm, "");
  const address = block("Behind a reverse proxy", "ini")
    .replace("https://dragnet.example.com", url)
    .replace(":7680", `:${ports.web}`);
  // With neither a certificate nor a provider, there is nothing to copy to /etc/dragnet.
  await setUp(
    machine,
    ports,
    common + address + block("Without an identity provider", "ini"),
    /^.*(tls\.crt|s3:).*\n/m,
  );
  traefik.start(machine.root, { backend: ports.web, websecure: ports.proxy, short: ports.spare });
  await expect(async () => expect((await page.goto(`${url}/readyz`))?.status()).toBe(200)).toPass();

  const command = block("Without an identity provider", "sh");
  const [link, unusedLink] = [machine.run(command).trim(), machine.run(command).trim()];
  expect(link.startsWith(`${url}/login#`), link).toBe(true);
  await page.goto(link);
  await colleague.goto(machine.run(command.replace("oncall", "responder")).trim());
  for (const [browser, name] of [
    [page, "oncall"],
    [colleague, "responder"],
  ] as const) {
    await expect(currentUser(browser)).toContainText(name);
    await browser.goto(`${url}/findings`);
    await expect(findings(browser)).toHaveCount(1);
  }
  expect((await call(page, "/session")).json.tenants).toMatchObject([{ name: "default", role: "analyst" }]);
  const [cookie] = await page.context().cookies(url);
  expect(Math.round(((cookie?.expires ?? 0) - Date.now() / 1000) / DAY_SECONDS)).toBe(90);

  const token = (await call(page, "/tenants/default/tokens", { body: { name: "export" } })).json.secret;
  const hunts = "/tenants/default/hunts";
  const statuses = async () => {
    const responses = [await call(page, hunts), await call(page, hunts, { token }), await call(colleague, hunts)];
    return responses.map(({ status }) => status);
  };
  expect(await statuses()).toEqual([200, 200, 200]);
  expect(machine.run(block("Remove a user", "sh"))).toContain("ended 1 token");
  await expect.poll(statuses).toEqual([401, 401, 200]);
  await page.goto(unusedLink);
  await expect(page.getByRole("alert")).toContainText("was removed");

  machine.run("dragnet corpus add secrets /etc/dragnet");
  await expect.poll(() => machine.run("dragnet corpus list --json")).toContain("Dragnet's own state");
});
