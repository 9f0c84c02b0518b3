// Controls the cluster that the tests share, through the `dragnet` command.

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { type Files, writeFiles } from "./samples";

/** The program under test. */
export const DRAGNET = process.env.DRAGNET ?? "dragnet";

export type Role = "viewer" | "analyst" | "curator" | "admin";

export interface Login {
  /** Default: admin. The user is named after the role. */
  role?: Role;
  /** Default: "default". "*" gives the role in all tenants. */
  tenant?: string;
  /** The lifetime of the session, such as "3s". */
  session?: string;
}

export class Cluster {
  /**
   * @param url The address of the web server.
   * @param dir A temporary directory. The cluster's own data is in `up` below it.
   * @param addresses The orchestrators' addresses, separated by commas.
   */
  constructor(
    readonly url: string,
    readonly dir: string,
    readonly addresses: string,
  ) {}

  /** Runs a command against the cluster and returns its output. Throws if it fails. */
  run(...args: string[]): string {
    return execFileSync(DRAGNET, args, {
      env: environment(this.dir, this.addresses),
      encoding: "utf8",
      stdio: "pipe",
      timeout: 120_000,
    });
  }

  loginLink({ role = "admin", tenant = "default", session = "1h" }: Login = {}): string {
    const scope = tenant === "*" ? [] : ["--tenant", tenant];
    return this.run(
      "web",
      "login",
      "--dir",
      join(this.dir, "up"),
      "--role",
      role,
      "--user",
      role,
      "--session",
      session,
      ...scope,
    ).trim();
  }

  /** Writes files to a new directory and adds it as a corpus. Returns the directory. */
  addCorpus(tenant: string, name: string, files: Files, ...flags: string[]): string {
    const directory = join(this.dir, tenant, name);
    writeFiles(directory, files);
    this.run("--tenant", tenant, "corpus", "add", name, directory, ...flags);
    return directory;
  }

  /** Pushes one of the rulesets in tests/rules. */
  pushRules(tenant: string, name: "intrusions" | "phishing" | "webshells", ...flags: string[]) {
    this.run(
      "--tenant",
      tenant,
      "rules",
      "push",
      fileURLToPath(new URL(`../rules/${name}.yar`, import.meta.url)),
      ...flags,
    );
  }

  /** Waits until every file of a tenant has an outcome. */
  waitForHunts(tenant: string) {
    this.run("--tenant", tenant, "hunt", "watch", "--until-caught-up", "--timeout", "100s");
  }

  transferLeader() {
    this.run("cluster", "transfer");
  }
}

/** Returns an environment without the developer's own Dragnet settings and caches. */
export function environment(dir: string, addresses?: string): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("DRAGNET_"));
  return { ...Object.fromEntries(inherited), XDG_CACHE_HOME: join(dir, "cache"), DRAGNET_CLUSTER: addresses };
}
