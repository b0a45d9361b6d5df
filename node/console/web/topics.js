// All topics, and one of them.

import { cacheLeaders, call, known, logs, requestId } from "./call.js";
import { callWithConsent } from "./consent.js";
import { groups } from "./groups.js";
import { count, duration, meaning, number, plain, size } from "./text.js";
import { List, button, checkbox, confirmed, field, form, h, input, table } from "./ui.js";
import { takeDraft, writeForm } from "./write.js";

const REFRESH_MS = 10_000;

/** Topics of the nodes themselves begin so. */
const INTERNAL = "__";

/** Larger numbers would be truncated on the wire. */
const MAX_COUNT = 2 ** 31 - 1;

const link = (name, part = "") => `#/topics/${encodeURIComponent(name)}${part}`;

export const partitionLink = ({ topic, partition }) => h("a", { href: link(topic, "/partitions") }, `${topic}/${partition}`);

/** All partitions in a `ClusterMetadata`, with those of internal topics last. */
export const partitionsOf = (metadata) =>
  metadata.topics
    .toSorted((a, b) => a.name.startsWith(INTERNAL) - b.name.startsWith(INTERNAL))
    .flatMap(({ name, partitions }) => partitions.map((one) => ({ ...one, topic: name })));

export const staleWarning = (isStale) => isStale && h("p", { class: "warn" }, "No controller is available. This page may be stale.");

const TABS = { topics: "All topics", reassignments: "Reassignments", "deleted-topics": "Deleted topics" };

export function topicTabs(current) {
  const tab = ([name, title]) => h("a", { href: `#/${name}`, "aria-current": name === current && "page" }, title);
  return h("nav", { "aria-label": "Topic lists" }, Object.entries(TABS).map(tab));
}

const sum = (all, value) => all.reduce((total, one) => total + value(one), 0);

export async function topics(page) {
  let all = null;
  let isOld = false;
  let withInternal = false;
  let sizes = new Map();
  let sampled;
  const list = new List("topics", () => page.draw());

  const total = (title, value, format) => {
    // A partial sum would mislead.
    const sortKey = ({ name, partitions }) => (sizes.get(name)?.length === partitions ? sum(sizes.get(name), value) : undefined);
    return { title, number: true, sortKey, cell: (topic) => (sortKey(topic) === undefined ? "–" : format(sortKey(topic))) };
  };
  const state = ({ name, partitions, restore }) => {
    if (restore) return h("b", {}, "being restored");
    if (!sampled) return "–";
    const found = sizes.get(name) ?? [];
    const problem = found.length < partitions ? "unavailable partitions" : found.find((one) => one.obstacle)?.obstacle;
    return problem ? h("b", {}, problem) : "writable";
  };
  const factor = ({ replication_factor: now, target_replication_factor: target }) => (target ? `${now} → ${target}` : now);
  const columns = [
    { title: "Topic", cell: ({ name }) => h("a", { href: link(name) }, name) },
    { title: "Partitions", number: true, cell: (topic) => number(topic.partitions) },
    { title: "Replication factor", number: true, wide: true, cell: factor },
    { ...total("Records (estimate)", (one) => one.last - one.first, number), wide: true },
    total("Size", (one) => one.bytes, size),
    { ...total("Records/s", (one) => one.rate, (rate) => (Number.isNaN(rate) ? "–" : number(Math.round(rate)))), wide: true },
    { title: "State", cell: state },
  ];
  const inBucket = total("In the bucket", (one) => one.tiering?.remote_bytes ?? 0, size);

  const create = (values, form) =>
    page.act(async () => {
      const replicas = Number(values.replicas);
      const partitions = Number(values.partitions);
      const request = { name: values.name, partitions, replication_factor: replicas };
      await call("CreateTopic", { ...request, request_id: requestId() });
      form.reset();
      page.go(link(values.name, "/options"));
      return `Created topic ${values.name}.`;
    });

  page.show("Topics", () => {
    if (!all) return topicTabs("topics");
    const of = all.filter((topic) => withInternal || !topic.name.startsWith(INTERNAL));
    const isTiered = [...sizes.values()].flat().some((one) => one.tiering);
    const shownColumns = isTiered ? [...columns, inBucket] : columns;
    const [shown, controls] = list.part(of, (topic) => topic.name, shownColumns);
    const toggle = (event) => {
      withInternal = event.target.checked;
      page.draw();
    };
    const amount = { type: "number", min: 1, max: MAX_COUNT, placeholder: "default" };
    return [
      topicTabs("topics"),
      staleWarning(isOld),
      controls,
      checkbox("internal", "Show internal topics", false, { onchange: toggle }),
      table("Topics", shownColumns, shown, { key: (topic) => topic.name, empty: "No topics found." }),
      page.mayWrite &&
        h(
          "details",
          {},
          h("summary", {}, "Create a topic"),
          form(
            create,
            field("Name", input("name", { required: true })),
            field("Partitions", input("partitions", amount)),
            field("Replication factor", input("replicas", amount)),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Create topic")),
          ),
        ),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const answer = await known("ListTopics");
    isOld = Boolean(answer.isOld);
    all = answer.topics.sort((one, other) => (one.name < other.name ? -1 : 1));
    page.draw();
    const found = await logs();
    const key = (one) => `${one.topic}/${one.partition}`;
    for (const one of found) one.rate = (Math.max(0, one.last - sampled?.ends.get(key(one))) * 1000) / (Date.now() - sampled?.at);
    sampled = { at: Date.now(), ends: new Map(found.map((one) => [key(one), one.last])) };
    sizes = Map.groupBy(found, (one) => one.topic);
    page.draw();
  });
}

const PARTS = [
  ["", "Records"],
  ["keys", "Key lookup"],
  ["write", "Produce"],
  ["partitions", "Partitions"],
  ["groups", "Consumers"],
  ["schemas", "Schemas"],
  ["options", "Configuration"],
];

export async function topic(page, name, part = "") {
  const answer = await known("DescribeTopic", { name });
  const partitions = answer.topic.partitions.map((one) => one.partition);
  const isIndexed = answer.options.some((one) => one.name === "key.index" && one.value !== "false");
  const hidden = { keys: !isIndexed, write: !page.mayWrite };
  const nav = h(
    "nav",
    { "aria-label": "Topic", class: "parts" },
    PARTS.filter(([of]) => !hidden[of]).map(([of, title]) => {
      const current = of === part && "page";
      return h("a", { href: link(name, of && `/${of}`), "aria-current": current }, title);
    }),
  );
  const show = (content) => page.show(name, () => [nav.cloneNode(true), content()]);
  if (part === "write") {
    return show(writeForm(page, name, partitions, takeDraft(name), answer.topic.partitioner));
  }
  if (part === "keys") {
    const { KeyLookup } = await import("./keys.js");
    const lookup = new KeyLookup(page, name);
    show(() => lookup.view());
    return lookup.start();
  }
  if (part === "partitions") return placement(page, name, show, isIndexed);
  if (part === "groups") return groups(page, { topic: name, show });
  if (part === "schemas") return (await import("./subjects.js")).topicSchemas(page, name, show);
  if (part === "options") return options(page, name, answer, show);
  const [{ Records }, { RecordList }] = await Promise.all([import("./records.js"), import("./record-list.js")]);
  cacheLeaders(answer.topic);
  const records = new Records(page, name, answer.topic.partitions, new RecordList(page, name, { linksKeys: isIndexed }));
  show(() => records.view());
  await records.start();
}

/** The tiered storage of partitions, or nothing if there are none. */
function tiering(partitions) {
  const figure = (title, field, format) => {
    const sortKey = (one) => one.tiering[field];
    return { title, number: true, sortKey, cell: (one) => format(sortKey(one)) };
  };
  const columns = [
    { title: "Partition", number: true, cell: (one) => one.partition },
    { title: "Local", number: true, sortKey: (one) => one.bytes, cell: (one) => size(one.bytes) },
    figure("In the bucket", "remote_bytes", size),
    { ...figure("First local offset", "local_start_offset", number), wide: true },
    figure("Not uploaded", "upload_lag_bytes", size),
    { ...figure("Upload lag", "upload_lag_ms", (ms) => duration(ms / 1000)), wide: true },
    { title: "Error", cell: (one) => one.tiering.error || "none" },
  ];
  return partitions.length > 0 && table("Tiered storage", columns, partitions, { key: (one) => one.partition });
}

async function placement(page, name, show, isIndexed) {
  let all = [];
  const columns = [
    { title: "Partition", number: true, cell: (one) => one.partition },
    { title: "Leader", number: true, cell: (one) => one.leader_id ?? h("b", {}, "none") },
    { title: "Replicas", cell: (one) => one.replicas.join(", ") },
    {
      title: "In-sync replicas",
      cell: (one) => {
        const isBehind = one.isr.length < one.replicas.length;
        return h(isBehind ? "b" : "span", {}, one.isr.join(", ") || "none");
      },
    },
    { title: "Start offset", number: true, wide: true, cell: (one) => (one.first === undefined ? "–" : number(one.first)) },
    { title: "End offset", number: true, cell: (one) => (one.last === undefined ? "–" : number(one.last)) },
    { title: "Size", number: true, wide: true, sortKey: (one) => one.bytes, cell: (one) => (one.bytes === undefined ? "–" : size(one.bytes)) },
  ];
  const add = (values) =>
    page.act(async () => {
      const grown = await callWithConsent("CreatePartitions", { name, partitions: Number(values.partitions) });
      return grown ? `Added ${count(grown.added, "partition")}.` : "Nothing was changed.";
    });
  const more = { type: "number", min: 1, max: MAX_COUNT, required: true };
  const hint = "Adding partitions changes which partition a key maps to";
  show(() => [
    h(
      "div",
      {},
      [...Map.groupBy(all, (one) => one.obstacle)].map(
        ([obstacle, affected]) => obstacle && h("p", { class: "warn" }, `Writes fail in ${count(affected.length, "partition")}: ${obstacle}.`),
      ),
    ),
    table("Partitions", columns, all, { key: (one) => one.partition }),
    tiering(all.filter((one) => one.tiering)),
    page.mayWrite && !isIndexed && [
      h("h2", {}, "Add partitions"),
      form(
        add,
        h(
          "div",
          { class: "bar" },
          field("New partition count", input("partitions", more), hint),
          h("button", {}, "Add partitions"),
        ),
      ),
    ],
  ]);
  await page.repeat(REFRESH_MS, async () => {
    const { topic } = await known("DescribeTopic", { name });
    if (!all.length) all = topic.partitions;
    page.draw();
    const offsets = await logs([name]).finally(() => (all = topic.partitions));
    for (const one of offsets) Object.assign(all[one.partition] ?? {}, one);
    page.draw();
  });
}

const SOURCES = { TOPIC: "topic override", CLUSTER: "cluster", DEFAULT: "default" };

function options(page, name, { options: first }, show) {
  let all = first;
  let edited = null;
  const edit = (option) => () => {
    edited = option;
    page.draw();
    document.querySelector("td input")?.select();
  };
  const alter = (change) =>
    page.act(async () => {
      if (!(await callWithConsent("AlterTopicConfig", { name, ...change }))) return "Nothing was changed.";
      all = (await call("DescribeTopic", { name })).options;
      edited = null;
      return change.set ? `Updated ${Object.keys(change.set)[0]}.` : `Reset ${change.unset[0]}.`;
    });
  const value = (one) => {
    if (edited !== one.name) {
      const means = one.no_effect ? "no effect" : meaning(one.name, one.value);
      return [h("code", {}, one.value), means && h("small", {}, ` ${means}`)];
    }
    const save = ({ value }) => alter({ set: { [one.name]: plain(one.name, value) } });
    const typed = input("value", { value: one.value, "aria-label": one.name });
    const buttons = [h("button", { class: "main" }, "Save"), button("Cancel", edit(null))];
    return form(save, typed, h("small", {}, one.takes), h("div", { class: "bar" }, buttons));
  };
  const change = (one) => [
    button("Edit", edit(one.name), { "aria-label": `Edit ${one.name}` }),
    one.source === "TOPIC" &&
      button("Reset", () => alter({ unset: [one.name] }), { "aria-label": `Reset ${one.name}` }),
  ];
  const columns = [
    { title: "Option", cell: (one) => [h("code", {}, one.name), h("small", {}, one.about)] },
    { title: "Value", sortKey: false, cell: value },
    { title: "Source", wide: true, cell: (one) => SOURCES[one.source] },
    page.mayWrite && { title: "Actions", sortKey: false, cell: change },
  ];
  const remove = async () => {
    const question = `Delete topic ${name} and all its records? After the grace period, or if a disk is low on space, this cannot be undone.`;
    if (!(await confirmed(question, "Delete topic", name))) return;
    await page.act(async () => {
      await call("DeleteTopic", { name, request_id: requestId() });
      page.go("#/topics");
      return `Deleted topic ${name}.`;
    });
  };
  show(() => [
    table("Configuration", columns.filter(Boolean), all, { key: (one) => one.name }),
    page.mayWrite && button("Delete topic…", remove, { class: "danger" }),
  ]);
}
