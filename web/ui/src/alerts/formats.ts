// Describes the formats of alerts.

import type { Schemas } from "../api/client";

export type Format = Schemas["AlertFormat"];

interface FormatInfo {
  label: string;
  description: string;
  exampleUrl: string;
  /** The kind of secret that the format takes besides its URL. */
  secret?: "signing" | "token" | "access-key";
}

const WEBHOOK = { exampleUrl: "https://siem.example/hooks/dragnet", secret: "signing" } as const;

export const FORMATS: Record<Format, FormatInfo> = {
  json: { label: "Webhook (JSON)", description: "Signed requests with Dragnet's JSON.", ...WEBHOOK },
  ocsf: { label: "Webhook (OCSF)", description: "Signed requests with OCSF Detection Findings.", ...WEBHOOK },
  ecs: { label: "Webhook (ECS)", description: "Signed requests with Elastic Common Schema events.", ...WEBHOOK },
  "splunk-hec": {
    label: "Splunk HEC",
    description: "Events for Splunk's HTTP Event Collector.",
    exampleUrl: "https://splunk.example:8088",
    secret: "token",
  },
  slack: {
    label: "Slack",
    description: "Messages for an incoming webhook. Retrohunts are summarized.",
    exampleUrl: "https://hooks.slack.com/services/…",
  },
  "s3-tags": {
    label: "S3 tags",
    description: "Verdicts as tags on the objects of one corpus. Name it in the filter.",
    exampleUrl: "https://s3.eu-west-1.amazonaws.com",
    secret: "access-key",
  },
};
