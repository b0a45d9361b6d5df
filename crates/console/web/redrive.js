// Sends a queue's dead letters back to their topics, as `ottla queue redrive` does: under the same
// group, so that each goes back once.

import { call, stream } from "./call.js";
import { ends } from "./records.js";
import { partitionOf, text } from "./text.js";

const OURS = "ottla-failure-";
const REPLAYED_FOR = "ottla-replayed-for";

/** The last header of this name, as text. */
function header(record, name) {
  const found = record.headers.findLast((one) => text(one.name) === name);
  return found?.value && text(found.value);
}

/** How far dead letters have gone back before. */
async function before(group) {
  try {
    return (await call("DescribeGroup", { group }, { leads: `group/${group}` })).offsets;
  } catch (error) {
    if (error.reason === "UNKNOWN_GROUP") return [];
    throw error;
  }
}

/** How far those have gone back whose cause contains a text: lines of `OFFSET TEXT`. */
function byCause(metadata) {
  return new Map([...metadata.matchAll(/(\d+) ([^\n]*)\n/g)].map(([, end, part]) => [part, Number(end)]));
}

/** The partitions of a topic, and the age at which it deletes records. */
async function origin(name) {
  const { topic, options } = await call("DescribeTopic", { name });
  const value = (option) => options.find((one) => one.name === option)?.value ?? "";
  const kept = value("cleanup.policy").includes("delete") ? Number(value("retention.ms")) : -1;
  return { partitions: topic.partitions.length, keptMs: kept < 0 ? Infinity : kept };
}

/** The queue's own topic that a letter in `dead` returns to, if there is one. */
function destination(record, dead, { options, partitions }) {
  const own = partitions.map((one) => one.topic);
  // Headers can be forged, so the name of a default dead-letter topic takes precedence.
  const source = own.find((topic) => options.dead_letter_topic === undefined && dead === `${topic}-dead`);
  const claimed = header(record, `${OURS}topic`);
  return source ?? own.find((topic) => topic === claimed);
}

async function sendBack(record, topic, queue, origins) {
  if (!origins.has(topic)) origins.set(topic, await origin(topic));
  const { partitions, keptMs } = origins.get(topic);
  const own = ({ name }) => !text(name)?.startsWith(OURS) && text(name) !== REPLAYED_FOR;
  const mark = { name: new TextEncoder().encode(REPLAYED_FOR), value: new TextEncoder().encode(queue) };
  const sent = { key: record.key, value: record.value, headers: [...record.headers.filter(own), mark] };
  // With its first time it keeps its place in reports; but retention must not take it at once.
  const first = Number(header(record, `${OURS}timestamp`));
  if (Date.now() - first < keptMs / 2) sent.timestamp_ms = first;
  const chance = Math.floor(Math.random() * partitions);
  const partition = record.key ? partitionOf(record.key, partitions) : chance;
  const request = { topic, partition, records: { records: [sent] } };
  await call("Produce", request, { leads: `${topic}/${partition}` });
}

/** Sends back what has this cause. Returns how many; `tell` hears it meanwhile. */
export async function redrive(queue, topics, cause, signal, tell) {
  const group = `${queue}-redrive`;
  const origins = new Map();
  const described = await call("DescribeShareGroup", { group: queue });
  const committed = await before(group);
  let sent = 0;
  for (const topic of topics) {
    const { topic: found } = await call("DescribeTopic", { name: topic });
    for (const place of await ends(topic, found.partitions.map((one) => one.partition))) {
      const { partition, first, last } = place;
      const far = committed.find((one) => one.topic === topic && one.partition === partition);
      let all = Math.max(first, far?.offset ?? 0);
      const gone = byCause(far?.metadata ?? "");
      const offset = Math.max(all, gone.get(cause) ?? 0);
      const commit = (next) => {
        if (cause) gone.set(cause, next);
        else all = next;
        const metadata = [...gone].map(([part, end]) => (end > all ? `${end} ${part}\n` : "")).join("");
        const offsets = [{ topic, partition, offset: all, metadata, topic_id: found.topic_id }];
        return call("CommitOffsets", { group, offsets }, { leads: `group/${group}` });
      };
      if (offset >= last) continue;
      for await (const answer of stream("Search", { topic, partition, offset, until: last }, { signal })) {
        for (const record of answer.records) {
          const why = header(record, `${OURS}cause`) ?? "";
          if (header(record, `${OURS}group`) !== queue || !why.includes(cause)) continue;
          if ([...gone].some(([part, end]) => record.offset < end && why.includes(part))) continue;
          const to = destination(record, topic, described);
          if (to === undefined) continue;
          await sendBack(record, to, queue, origins);
          await commit(record.offset + 1);
          tell(++sent);
        }
      }
      await commit(last);
    }
  }
  return sent;
}
