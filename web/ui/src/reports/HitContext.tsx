// Shows the text around a hit.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { api, type Schemas, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { describe, Text } from "../ui";

type Place = Schemas["ReportPlace"];

interface HitContextProps {
  report: string;
  place: Place;
  context: NonNullable<Place["context"]>;
}

let lastRequest: Promise<unknown> = Promise.resolve();

/** Sends a request after the earlier ones have ended, because each takes one of a worker's few slots. */
function enqueue<T>(send: () => Promise<T>): Promise<T> {
  const request = lastRequest.then(send, send);
  lastRequest = request;
  return request;
}

export function HitContext({ report, place: { corpus, path, member, sha256 }, context }: HitContextProps) {
  const { tenant } = useTenant();
  const isMember = member.length > 0;
  // Reading a member unpacks its archive.
  const [wanted, setWanted] = useState(!isMember);
  const params = { path: { tenant, report } };
  const body = { corpus, path, member_sha256: isMember ? sha256 : undefined, ...context };
  const { data, error, refetch } = useQuery({
    queryKey: [tenant, "report-context", report, body],
    queryFn: ({ signal }) =>
      enqueue(() => unwrap(api.POST("/tenants/{tenant}/reports/{report}/context", { params, body, signal }))),
    enabled: wanted,
    staleTime: Infinity,
    refetchOnWindowFocus: false,
  });
  if (data) {
    return (
      <p className="report-context mono">
        <Text value={data.before} />
        <mark>
          <Text value={data.text} />
        </mark>
        <Text value={data.after} />
      </p>
    );
  }
  if (error) {
    return (
      <p className="muted small">
        {describe(error)}{" "}
        <button type="button" className="link" onClick={() => void refetch()}>
          Try again
        </button>
      </p>
    );
  }
  if (wanted) return <p className="muted small">Reading the file…</p>;
  return (
    <p>
      <button type="button" className="link small" onClick={() => setWanted(true)}>
        Show the text around it
      </button>
    </p>
  );
}
