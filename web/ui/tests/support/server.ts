// An HTTP server on loopback that receives alerts and serves a feed's rules.

import { createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

export interface ReceivedRequest {
  headers: IncomingHttpHeaders;
  body: string;
}

export class TestServer {
  readonly requests: ReceivedRequest[] = [];
  /** The response to every request. */
  response = { status: 200, body: "" };

  private readonly server = createServer(async (request, response) => {
    this.requests.push({ headers: request.headers, body: await text(request) });
    response.writeHead(this.response.status).end(this.response.body);
  });

  async listen() {
    await once(this.server.listen(0, "127.0.0.1"), "listening");
  }

  get origin(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  close() {
    this.server.close().closeAllConnections();
  }
}

/** Verifies a signature as Standard Webhooks specifies. */
export function isSignedWith({ headers, body }: ReceivedRequest, secret: string): boolean {
  const hmac = createHmac("sha256", Buffer.from(secret.replace("whsec_", ""), "base64"));
  const signature = hmac.update(`${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`).digest("base64");
  return String(headers["webhook-signature"]).split(" ").includes(`v1,${signature}`);
}
