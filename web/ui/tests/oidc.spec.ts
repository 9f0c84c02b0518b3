// Single sign-on, with a second web server in front of the shared cluster.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import type { Page } from "@playwright/test";

import { DRAGNET, environment } from "./support/cluster";
import { CLIENT, TestProvider } from "./support/provider";
import { test as base, expect } from "./support/test";

interface SingleSignOn {
  /** The address of the web server, which has started while its provider is down. */
  url: string;
  startProvider: (groupsIn?: "ID token" | "UserInfo") => void;
}

const test = base.extend<{ sso: SingleSignOn }>({
  sso: async ({ cluster, allowedOrigins }, use) => {
    const [provider, dir] = [new TestProvider(), mkdtempSync(join(cluster.dir, "sso-"))];
    await provider.listen();
    writeFileSync(join(dir, "secret"), `${CLIENT.client_secret}\n`);
    writeFileSync(
      join(dir, "oidc.yaml"),
      `issuer: ${provider.issuer}
client_id: ${CLIENT.client_id}
client_secret_file: secret
name: Example SSO
scopes: [email, groups]
grants:
  - {group: soc, role: analyst, tenant: default}
  - {group: staff, role: viewer, tenant: research}
`,
    );
    const flags = ["--listen", "127.0.0.1:0", "--state-dir", dir, "--oidc-config", join(dir, "oidc.yaml")];
    const server = spawn(DRAGNET, ["web", ...flags], { env: environment(dir, cluster.addresses), stdio: "ignore" });
    try {
      await expect.poll(() => existsSync(join(dir, "url"))).toBe(true);
      const url = new URL(readFileSync(join(dir, "url"), "utf8")).origin;
      allowedOrigins.push(url, provider.issuer);
      const callback = `${url}/api/v1/auth/oidc/callback`;
      await use({ url, startProvider: (groupsIn = "ID token") => provider.start(callback, groupsIn) });
    } finally {
      if (server.kill()) await once(server, "exit");
      provider.close();
    }
  },
});

async function logIn(page: Page, account?: string) {
  await page.getByRole("link", { name: "Log in with Example SSO" }).click();
  if (account) await page.getByRole("link", { name: account }).click();
}

test("groups decide the roles, also after an outage and a key rotation", async ({ page, context, sso }) => {
  await page.goto(`${sso.url}/login`);
  await logIn(page);
  await expect(page.getByRole("alert")).toContainText("cannot be reached");

  const names = new Set<string>();
  for (const groupsIn of ["ID token", "UserInfo"] as const) {
    sso.startProvider(groupsIn);
    await context.clearCookies();
    await page.goto(`${sso.url}/findings`);
    await logIn(page, "analyst");
    await expect(page.getByRole("group", { name: "Current user" })).toContainText("analyst-example.com-");
    expect(new URL(page.url()).pathname).toBe("/findings");

    const api = `${sso.url}/api/v1`;
    const session = await (await page.request.get(`${api}/session`)).json();
    expect(session.tenants).toMatchObject([
      { name: "default", role: "analyst" },
      { name: "research", role: "viewer" },
    ]);
    expect((await page.request.get(`${api}/tenants/research/findings`)).status()).toBe(403);
    names.add(session.user);
  }
  expect(names.size).toBe(1);
});

test("a user who cancels or has no role is told so", async ({ page, sso }) => {
  sso.startProvider();
  await page.goto(`${sso.url}/login`);
  await logIn(page, "cancel");
  await expect(page.getByRole("alert")).toContainText("refused the login");
  await logIn(page, "visitor");
  await expect(page.getByRole("alert")).toContainText("None of your groups has a role");
  expect((await page.request.get(`${sso.url}/api/v1/session`)).status()).toBe(401);
});

test("a response that does not belong to the login is refused", async ({ page, context, sso }) => {
  sso.startProvider();
  for (const [parameter, error] of [
    ["state", "expired"],
    ["nonce", "failed"],
    ["code_challenge", "failed"],
  ] as const) {
    await context.clearCookies();
    const start = await page.request.get(`${sso.url}/api/v1/auth/oidc/start`, { maxRedirects: 0 });
    const authorization = new URL(start.headers().location ?? "");
    authorization.searchParams.set(parameter, "x".repeat(43));
    await page.goto(authorization.href);
    const callback = page.waitForResponse(/\/auth\/oidc\/callback/);
    await page.getByRole("link", { name: "analyst" }).click();
    expect((await callback).headers().location).toBe(`/login?error=${error}`);
    await expect(page.getByRole("alert")).toBeVisible();
    expect((await page.request.get(`${sso.url}/api/v1/session`)).status()).toBe(401);
  }
});
