// What a restart of a node would interrupt, as `ottla cluster restart-check` says it.

import { call } from "./call.js";
import { count } from "./text.js";

const MIN_ISR = "min.insync.replicas";

/** Partitions that are named; of others only their number. */
const NAMED = 5;

const names = (all) => {
  const named = all.slice(0, NAMED).map((one) => `${one.topic}/${one.partition}`).join(", ");
  return all.length > NAMED ? `${named} and ${all.length - NAMED} more` : named;
};

/** Sentences on what would stop working while `node` is away. None: nothing would. */
export function cost(node, quorum, partitions) {
  const heard = quorum.brokers_heard?.brokers;
  const serves = (id) => !heard || heard.some((one) => one.node_id === id && !one.starting);
  const live = partitions.map((one) => ({ ...one, isr: one.isr.filter(serves) }));
  const isLast = ({ isr }) => isr.length === 1 && isr[0] === node;
  const breaksMin = (one) => !isLast(one) && one.isr.includes(node) && one.isr.length === one.min;
  const without = live.filter(isLast);
  const refusing = live.filter(breaksMin);
  const voters = quorum.members.filter((one) => one.voter);
  const up = voters.filter((one) => one.up && one.node_id !== node).length;
  const votes = voters.some((one) => one.node_id === node);
  return [
    without.length > 0 && `${count(without.length, "partition")} would have no leader: ${names(without)}`,
    refusing.length > 0 && `${count(refusing.length, "partition")} would refuse acks=all: ${names(refusing)}`,
    votes && up <= voters.length / 2 && "the metadata quorum would have no majority",
  ].filter(Boolean);
}

/** Asks the cluster. */
export async function restartCheck(node) {
  // Only a node that reaches a majority answers this, so what it says next is not old.
  const quorum = await call("DescribeQuorum");
  const { options } = await call("DescribeConfig");
  const { metadata } = await call("GetMetadata");
  const common = options.find((one) => one.name === MIN_ISR)?.value;
  const partitions = metadata.topics.flatMap(({ name: topic, configs, partitions }) =>
    partitions.map(({ partition, isr, replicas }) => {
      const wanted = Number(configs[MIN_ISR] ?? common ?? 1);
      return { topic, partition, isr, min: Math.min(wanted, replicas.length) };
    }),
  );
  return cost(node, quorum, partitions);
}
