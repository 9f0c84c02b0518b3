// An OpenID Connect provider on loopback, whose login page has one link for each account.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import Provider from "oidc-provider";

export const CLIENT = { client_id: "dragnet", client_secret: "a secret: with/odd+characters" };

/** The groups of each account. */
const ACCOUNTS: Record<string, string[]> = { analyst: ["soc", "staff"], visitor: ["guests"] };

export class TestProvider {
  private provider: Provider | undefined;
  private readonly server = createServer((request, response) => void this.handle(request, response));

  /** Listens, but drops every connection until `start`. Browsers treat its address as another site than 127.0.0.1. */
  async listen() {
    await once(this.server.listen(0, "127.0.0.2"), "listening");
  }

  get issuer(): string {
    return `http://127.0.0.2:${(this.server.address() as AddressInfo).port}`;
  }

  /** Starts or restarts the provider with a new signing key. */
  start(redirectUri: string, groupsIn: "ID token" | "UserInfo") {
    const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
    this.provider = new Provider(this.issuer, {
      clients: [{ ...CLIENT, redirect_uris: [redirectUri] }],
      jwks: { keys: [{ ...key, kid: randomUUID() }] },
      cookies: { keys: [randomUUID()] },
      pkce: { required: () => true },
      claims: { email: ["email"], groups: ["groups"] },
      conformIdTokenClaims: groupsIn === "UserInfo",
      // The built-in pages load fonts from the internet.
      features: { devInteractions: { enabled: false } },
      renderError: (context, error) => void (context.body = error),
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      findAccount: (_, sub) => ({
        accountId: sub,
        claims: () => ({ sub, email: `${sub}@example.com`, groups: ACCOUNTS[sub] }),
      }),
    });
  }

  close() {
    this.server.close();
    this.server.closeAllConnections();
  }

  private async handle(request: IncomingMessage, response: ServerResponse) {
    const { provider } = this;
    if (!provider) return request.socket.destroy();
    const url = new URL(request.url ?? "/", this.issuer);
    if (!url.pathname.startsWith("/interaction/")) return provider.callback()(request, response);

    const accountId = url.searchParams.get("account");
    if (accountId === null) {
      const links = [...Object.keys(ACCOUNTS), "cancel"].map((name) => `<p><a href="?account=${name}">${name}</a>`);
      return response.setHeader("Content-Type", "text/html").end(links.join(""));
    }
    if (!(accountId in ACCOUNTS)) return provider.interactionFinished(request, response, { error: "access_denied" });
    const grant = new provider.Grant({ accountId, clientId: CLIENT.client_id });
    grant.addOIDCScope("openid email groups");
    const consent = { grantId: await grant.save() };
    return provider.interactionFinished(request, response, { login: { accountId }, consent });
  }
}
