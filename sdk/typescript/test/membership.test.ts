import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Membership, type Rejection } from "../dist/consumer/membership.js";

interface Step {
  at: number;
  event: string;
  effects: object[];
  epoch: number;
  assigned?: number[];
  partitions: number[];
  backoff: number;
  reason: Rejection;
  lease?: number;
  deadline?: number | null;
}

const SCENARIOS: Record<string, { after?: string; steps: Step[] }> = JSON.parse(
  readFileSync(new URL("../../conformance/membership.json", import.meta.url), "utf8"),
);

const EVENTS: Record<string, (member: Membership<number>, step: Step) => void> = {
  time() {},
  response: (member, it) => member.onResponse(it.at, it.epoch, 1_000, 10_000, it.assigned),
  no_response: (member, it) => member.onNoResponse(it.at, it.backoff),
  rejected: (member, it) => member.onRejected(it.at, it.reason, it.backoff),
  released: (member, it) => member.onReleased(it.at, it.partitions),
  subscribe: (member, it) => member.onSubscribe(it.at),
  leave: (member, it) => member.onLeave(it.at, "ended"),
  absent: (member, it) => member.onLeave(it.at, "idle"),
  present: (member, it) => member.onPresent(it.at),
};

function play(name: string, member: Membership<number>): void {
  const { after, steps } = SCENARIOS[name]!;
  if (after) play(after, member);
  for (const step of steps) {
    const hadEnded = member.phase === "ended";
    EVENTS[step.event]!(member, step);
    const effects: object[] = member.changes
      .splice(0)
      .map(([kind, it]) => ({ [kind]: it.toSorted() }));
    const sent = member.poll(step.at);
    if (sent) {
      const send = {
        epoch: sent.epoch,
        ...(sent.owned && { owned: sent.owned.toSorted() }),
        ...(sent.hasSubscription && { subscription: true }),
        ...(sent.isLeaving && { leave: true }),
      };
      effects.push({ send });
    }
    if (member.phase === "ended" && !hadEnded)
      effects.push({ ended: member.isRejected ? "rejected" : "left" });
    assert.deepEqual({ ...step, effects }, step);
    if ("lease" in step) assert.equal(member.lease, step.lease);
    if ("deadline" in step) assert.equal(member.deadline, step.deadline ?? Infinity);
  }
}

for (const name of Object.keys(SCENARIOS)) test(name, () => play(name, new Membership()));
