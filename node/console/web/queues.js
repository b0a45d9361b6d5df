// Work queues: what waits in them, who works, and dead letters.

import { call, everywhere, known, logs } from "./call.js";
import { silentNodes } from "./groups.js";
import { count, duration, number } from "./text.js";
import { List, field, form, h, input, table } from "./ui.js";

const REFRESH_MS = 5_000;

const waiting = (one) => one.ready + one.unread;

const age = ({ oldest_ms: at }) =>
  at === undefined ? "" : duration(Math.max(0, Date.now() - at) / 1000);

/** What needs an operator's attention. */
function problems({ full, lost, unparsable, unmeasured_partitions: unmeasured, problems: reported }) {
  return [
    full && "The queue is full, so writes to its topics are rejected.",
    lost > 0 && `Offsets that were deleted from the log before they were done: ${number(lost)}.`,
    unparsable > 0 && `Records that were skipped because the value is not a JSON object: ${number(unparsable)}.`,
    unmeasured > 0 && `Partitions whose unread jobs could not be counted: ${number(unmeasured)}.`,
    ...reported,
  ].filter(Boolean);
}

function describeFilter({ key, pattern, headers, value }) {
  const parts = [
    key !== undefined && `routing key "${key}"`,
    pattern !== undefined && `routing pattern "${pattern}"`,
    headers && `headers ${headers}`,
    value && `value ${value}`,
  ];
  return parts.filter(Boolean).join(" and ") || "all records";
}

function bindings({ bindings: all, group }) {
  if (!all.length) return [];
  const rows = all.flatMap(({ topic, filters }) =>
    (filters.length ? filters.map(describeFilter) : ["no records"]).map((text) => ({ topic, text })),
  );
  const columns = [
    { title: "Topic", cell: (one) => one.topic },
    { title: "Matches", cell: (one) => one.text },
  ];
  return [
    table("Bindings", columns, rows, { key: (one) => `${one.topic}/${one.text}` }),
    h("p", {}, `${count(group.skipped, "record")} matched no binding.`),
  ];
}

export async function queues(page) {
  let all = [];
  let silent = [];
  const list = new List("queues", () => page.draw());
  const link = (name) => `#/queues/${encodeURIComponent(name)}`;
  const columns = [
    { title: "Queue", cell: (one) => h("a", { href: link(one.group) }, one.group) },
    { title: "Workers", number: true, cell: (one) => one.workers },
    { title: "Waiting", number: true, cell: (one) => number(waiting(one)) },
    { title: "Oldest job", number: true, sortKey: (one) => Date.now() - one.oldest_ms, cell: age },
    { title: "In progress", number: true, wide: true, cell: (one) => number(one.leased) },
    { title: "Scheduled", number: true, wide: true, cell: (one) => number(one.later) },
    { title: "Dead letters", number: true, cell: (one) => number(one.dead_letters) },
  ];
  page.show("Queues", () => {
    const [shown, controls] = list.part(all, (one) => one.group, columns);
    const empty = "No queues found. A queue is created when its first worker connects.";
    return [
      silentNodes(silent, "The list"),
      shown.flatMap((one) => problems(one).map((text) => h("p", { class: "warn" }, `${one.group}: ${text}`))),
      controls,
      table("Queues", columns, shown, { key: (one) => one.group, empty }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const found = await everywhere("ListShareGroups");
    silent = found.silent;
    all = found.answers.flatMap((one) => one.groups);
    all.sort((one, other) => waiting(other) - waiting(one) || (one.group < other.group ? -1 : 1));
    page.draw();
  });
}

/** The topics that a queue's dead letters are in. */
function deadLetterTopics({ options, partitions }) {
  const set = options.dead_letter_topic;
  if (set !== undefined) return set ? [set] : [];
  return [...new Set(partitions.map((one) => `${one.topic.slice(0, 244)}-dead`))];
}

export async function queue(page, name) {
  let found = null;
  let dead = [];
  const partitions = [
    { title: "Partition", cell: (one) => `${one.topic}/${one.partition}` },
    { title: "Completed up to", number: true, cell: (one) => number(one.start) },
    { title: "Waiting", number: true, cell: (one) => number(waiting(one)) },
    { title: "In progress", number: true, cell: (one) => number(one.leased) },
    { title: "Scheduled", number: true, cell: (one) => number(one.later) },
  ];
  const workers = [
    { title: "Client ID", cell: (one) => one.client_id || one.member_id },
    { title: "Host", cell: (one) => one.host },
    { title: "Topics", cell: (one) => one.topics.join(", ") },
  ];
  const send = ({ cause }) =>
    page.act(async () => {
      const options = { leads: `group/${name}-redrive`, signal: page.signal };
      let sent = 0;
      const skipped = [];
      for (const { topic } of dead) {
        let cursor;
        do {
          const response = await call("RedriveDeadLetters", { group: name, topic, cause, cursor }, options);
          cursor = response.cursor;
          sent += response.sent;
          skipped.push(...response.skipped);
          if (cursor) page.say(`${count(sent, "job")} redriven…`);
        } while (cursor);
      }
      const rest = skipped.length ? ` ${count(skipped.length, "dead letter")} skipped: ${skipped[0]}` : "";
      return `${count(sent, "job")} redriven.${rest}`;
    });
  const letters = () => [
    h("h2", {}, "Dead letters"),
    h("p", {}, `${count(found.group.dead_letters, "job")} dead-lettered since the queue was created.`),
    h("ul", {}, dead.map(({ topic, records }) => {
      const href = `#/topics/${encodeURIComponent(topic)}`;
      return h("li", {}, h("a", { href }, topic), records !== undefined && `: ${count(records, "record")}`);
    })),
    page.mayWrite &&
      dead.length > 0 &&
      form(
        send,
        h(
          "div",
          { class: "bar" },
          field("Failure cause contains", input("cause")),
          h("button", {}, "Redrive dead letters"),
        ),
      ),
  ];
  page.show(name, () => {
    if (!found) return [];
    const { group, options, push } = found;
    const wait = `${count(waiting(group), "job")} waiting`;
    const since = group.oldest_ms === undefined ? "" : `, the oldest for ${age(group)}`;
    const limits = `Lease: ${duration(options.lease_ms / 1000)}. Delivery limit: ${number(options.max_deliveries)}.`;
    return [
      h("p", {}, `${wait}${since}. ${limits}`),
      problems(group).map((text) => h("p", { class: "warn" }, text)),
      push && h("p", {}, `Jobs are pushed to ${push.url}${push.paused ? " (paused)" : ""}.`),
      bindings(found),
      table("Partitions", partitions, found.partitions, { key: (one) => `${one.topic}/${one.partition}` }),
      table("Workers", workers, found.workers, { key: (one) => one.member_id, empty: "No workers are connected." }),
      letters(),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    found = await call("DescribeShareGroup", { group: name });
    const { topics } = await known("ListTopics");
    const there = topics.filter((topic) => deadLetterTopics(found).includes(topic.name));
    const all = there.length ? await logs(there.map((topic) => topic.name)) : [];
    dead = there.map(({ name: topic, partitions }) => {
      const own = all.filter((one) => one.topic === topic);
      return { topic, records: own.length === partitions ? own.reduce((sum, one) => sum + one.last - one.first, 0) : undefined };
    });
    page.draw();
  });
}
