// Saves triage changes in order. Decisions from the list show at once and are sent in batches.
// The queue belongs to no component, so it outlives navigation within the UI.

import { useSyncExternalStore } from "react";

import { api, ApiError, queryClient, type Schemas, unwrap } from "../api/client";
import { plural } from "../lib/format";
import { useTenant } from "../session/tenant";
import { toast } from "../ui";
import { type State, STATES } from "./TriageState";

type Finding = Pick<Schemas["FindingSummary"], "id" | "triage">;

export interface Decision {
  tenant: string;
  user: string;
  id: string;
  /** Names the finding if the decision cannot be saved. */
  label: string;
  state: State;
  status: "pending" | "saved" | "failed";
  error?: unknown;
}

interface Batch {
  tenant: string;
  state: State;
  items: Decision[];
}

/** The latest decision on each finding, until the views are reloaded or its failure is dismissed. */
let decisions: Decision[] = [];
/** The batches that a new decision can still join. */
let openBatches: Batch[] = [];
let lastTask: Promise<unknown> = Promise.resolve();
let taskCount = 0;
let isReloading = false;
const listeners = new Set<() => void>();

addEventListener("beforeunload", (event) => {
  if (taskCount > 0 || decisions.some(({ status }) => status === "failed")) event.preventDefault();
});

function publish(next: Decision[]) {
  decisions = next;
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export function useDecisions(): Decision[] {
  const { user } = useTenant();
  return useSyncExternalStore(subscribe, () => decisions).filter((decision) => decision.user === user);
}

/** Returns a function that applies the user's latest decision to a finding from the server. */
export function useDecided() {
  const { tenant } = useTenant();
  const shown = useDecisions().filter((decision) => decision.tenant === tenant && decision.status !== "failed");
  return <F extends Finding>(finding: F) => withDecision(finding, shown);
}

function withDecision<F extends Finding>(finding: F, items: Decision[]): F {
  const state = items.find(({ id }) => id === finding.id)?.state;
  return state ? { ...finding, triage: { ...finding.triage, state } } : finding;
}

/** Queues a decision. */
export function decide(request: Omit<Decision, "status" | "error">) {
  const decision: Decision = { ...request, status: "pending" };
  const { tenant, id, state } = decision;
  const isSameFinding = (other: Decision) => other.tenant === tenant && other.id === id;
  publish([...decisions.filter((other) => !isSameFinding(other)), decision]);

  // Joining an earlier batch could overtake the previous decision on this finding.
  if (openBatches.some(({ items }) => items.some(isSameFinding))) openBatches = [];
  const open = openBatches.find((batch) => batch.tenant === tenant && batch.state === state);
  if (open) {
    open.items.push(decision);
    return;
  }
  const batch = { tenant, state, items: [decision] };
  openBatches.push(batch);
  void enqueue(() => {
    openBatches = openBatches.filter((other) => other !== batch);
    return save(batch);
  });
}

export function forget(items: Decision[]) {
  publish(decisions.filter((decision) => !items.includes(decision)));
}

/** Sends a change from a form, after the earlier decisions and before the later ones. */
export function sendChange(tenant: string, body: Schemas["TriageRequest"]) {
  openBatches = [];
  const replaced = decisions.filter((decision) => decision.tenant === tenant && body.ids?.includes(decision.id));
  return enqueue(async () => {
    const response = await post(tenant, body);
    if (body.state) forget(replaced);
    return response;
  });
}

function enqueue<T>(task: () => Promise<T>): Promise<T> {
  taskCount++;
  const result = lastTask.then(task).finally(() => taskCount--);
  lastTask = result.catch(() => undefined);
  return result;
}

function post(tenant: string, body: Schemas["TriageRequest"]) {
  return unwrap(api.POST("/tenants/{tenant}/findings/triage", { params: { path: { tenant } }, body }));
}

async function save(batch: Batch) {
  const { tenant, state, items } = batch;
  try {
    const { updated, warnings = [] } = await post(tenant, { ids: items.map(({ id }) => id), state });
    toast([`Marked ${plural(updated, "finding")} as ${STATES[state].label.toLowerCase()}`, ...warnings].join("; "));
    updateCache(batch);
    for (const decision of items) decision.status = "saved";
  } catch (error) {
    // One finding that no longer exists makes the server reject the whole batch.
    if (error instanceof ApiError && error.status === 404 && items.length > 1) {
      for (const decision of items) await save({ ...batch, items: [decision] });
      return;
    }
    for (const decision of items) Object.assign(decision, { status: "failed", error });
    // The server may have saved the batch although its response was lost.
    void queryClient.invalidateQueries({ queryKey: [tenant, "findings"] });
  }
  publish([...decisions]);
  void reload();
}

/** Stores saved states in cached responses, which are shown until a reload succeeds. */
function updateCache({ tenant, items }: Batch) {
  queryClient.setQueriesData<{ items: Finding[] }>(
    { queryKey: [tenant, "findings", "list"] },
    (page) => page && { ...page, items: page.items.map((finding) => withDecision(finding, items)) },
  );
  for (const { id } of items) {
    queryClient.setQueryData<Finding>(
      [tenant, "findings", "detail", id],
      (finding) => finding && withDecision(finding, items),
    );
  }
}

/** Reloads the views of saved decisions. Reloads do not overlap, or a run of decisions would cancel each one. */
async function reload() {
  const saved = decisions.filter(({ status }) => status === "saved");
  if (isReloading || saved.length === 0) return;
  isReloading = true;
  for (const tenant of new Set(saved.map(({ tenant }) => tenant))) {
    const queryKey = [tenant, "findings"];
    // Invalidation does not restart a view's first request, whose response may predate the decisions.
    await queryClient.refetchQueries({ queryKey, fetchStatus: "fetching", predicate: ({ state }) => !state.data });
    await queryClient.invalidateQueries({ queryKey });
  }
  isReloading = false;
  forget(saved);
  void reload();
}
