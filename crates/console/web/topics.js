// All topics, and one of them.

import { call, known, requestId } from "./call.js";
import { ends, Records } from "./records.js";
import { count, meaning, number, plain, size } from "./text.js";
import { List, button, checkbox, confirmed, field, form, h, input, table } from "./ui.js";
import { takeDraft, writeForm } from "./write.js";

const REFRESH_MS = 10_000;

/** Topics of the nodes themselves begin so. */
const INTERNAL = "__";

const link = (name, part = "") => `#/topics/${encodeURIComponent(name)}${part}`;

const sum = (all, value) => all.reduce((total, one) => total + value(one), 0);

export async function topics(page) {
  let all = [];
  let isOld = false;
  let withInternal = false;
  const sizes = new Map();
  const measured = new Set();
  const list = new List("topics", () => page.draw());

  const columns = [
    { title: "Topic", cell: ({ name }) => h("a", { href: link(name) }, name) },
    { title: "Partitions", number: true, cell: (topic) => number(topic.partitions) },
    { title: "Replicas", number: true, wide: true, cell: (topic) => topic.replication_factor },
    { title: "Records", number: true, cell: ({ name }) => sizes.get(name)?.records ?? "…" },
    { title: "Size", number: true, wide: true, cell: ({ name }) => sizes.get(name)?.bytes ?? "…" },
  ];

  /** Sizes take a question for each partition: only of those that are looked at. */
  const measure = async (shown) => {
    const left = shown.filter((topic) => !measured.has(topic.name));
    left.forEach((topic) => measured.add(topic.name));
    for (const { name, partitions } of left) {
      try {
        const found = await ends(name, Array.from({ length: partitions }, (_, index) => index));
        const records = number(sum(found, (one) => one.last - one.first));
        sizes.set(name, { records, bytes: size(sum(found, (one) => one.bytes)) });
      } catch {
        sizes.set(name, { records: "?", bytes: "?" });
      }
      if (page.signal.aborted) return;
    }
    page.draw();
  };

  const create = (values, form) =>
    page.act(async () => {
      const replicas = Number(values.replicas);
      const partitions = Number(values.partitions);
      const request = { name: values.name, partitions, replication_factor: replicas };
      await call("CreateTopic", { ...request, request_id: requestId() });
      form.reset();
      page.go(link(values.name, "/options"));
      return `Topic ${values.name} is created.`;
    });

  page.show("Topics", () => {
    const of = all.filter((topic) => withInternal || !topic.name.startsWith(INTERNAL));
    const [shown, controls] = list.part(of, (topic) => topic.name);
    if (shown.some((topic) => !measured.has(topic.name))) measure(shown);
    const toggle = (event) => {
      withInternal = event.target.checked;
      page.draw();
    };
    const amount = { type: "number", min: 1, placeholder: "default" };
    return [
      isOld && h("p", { class: "warn" }, "No controller can be asked: this may be old."),
      controls,
      checkbox("internal", "With topics of the nodes themselves", false, { onchange: toggle }),
      table("Topics", columns, shown, { key: (topic) => topic.name, empty: "There is no such topic." }),
      page.mayWrite &&
        h(
          "details",
          {},
          h("summary", {}, "Create a topic"),
          form(
            create,
            field("Name", input("name", { required: true })),
            field("Partitions", input("partitions", amount)),
            field("Replicas", input("replicas", amount)),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Create it")),
          ),
        ),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const answer = await known("ListTopics");
    isOld = Boolean(answer.isOld);
    all = answer.topics.sort((one, other) => (one.name < other.name ? -1 : 1));
    measured.clear();
    page.draw();
  });
}

const PARTS = [
  ["", "Records"],
  ["write", "Write"],
  ["partitions", "Partitions"],
  ["options", "Options"],
];

export async function topic(page, name, part = "") {
  const answer = await known("DescribeTopic", { name });
  const partitions = answer.topic.partitions.map((one) => one.partition);
  const nav = h(
    "nav",
    { "aria-label": "Topic", class: "parts" },
    PARTS.filter(([of]) => of !== "write" || page.mayWrite).map(([of, title]) => {
      const current = of === part && "page";
      return h("a", { href: link(name, of && `/${of}`), "aria-current": current }, title);
    }),
  );
  const show = (content) => page.show(name, () => [nav.cloneNode(true), content()]);
  if (part === "write") {
    const record = takeDraft(name);
    return show(() => writeForm(page, name, partitions, record));
  }
  if (part === "partitions") return placement(page, name, show);
  if (part === "options") return options(page, name, answer, show);
  const records = new Records(page, name, partitions);
  show(() => records.view());
  await records.start();
}

async function placement(page, name, show) {
  let all = [];
  const columns = [
    { title: "Partition", number: true, cell: (one) => one.partition },
    { title: "Leader", number: true, cell: (one) => one.leader_id ?? h("b", {}, "none") },
    { title: "Replicas", cell: (one) => one.replicas.join(", ") },
    {
      title: "In sync",
      cell: (one) => {
        const isBehind = one.isr.length < one.replicas.length;
        return h(isBehind ? "b" : "span", {}, one.isr.join(", ") || "none");
      },
    },
    { title: "Start", number: true, wide: true, cell: (one) => number(one.first ?? 0) },
    { title: "End", number: true, cell: (one) => number(one.last ?? 0) },
    { title: "Size", number: true, wide: true, cell: (one) => size(one.bytes ?? 0) },
  ];
  const add = (values) =>
    page.act(async () => {
      const request = { name, partitions: Number(values.partitions), request_id: requestId() };
      const { added } = await call("CreatePartitions", request);
      return `${count(added, "partition")} added.`;
    });
  const remove = async () => {
    const question = `Topic ${name} and all its records are deleted on every node.`;
    if (!(await confirmed(question, "Delete the topic", name))) return;
    await page.act(async () => {
      await call("DeleteTopic", { name, request_id: requestId() });
      page.go("#/topics");
      return `Topic ${name} is deleted.`;
    });
  };
  const more = { type: "number", min: all.length + 1, required: true };
  const hint = "Keys move: which partition one goes to follows from their number";
  show(() => [
    table("Partitions", columns, all, { key: (one) => one.partition }),
    page.mayWrite && [
      h("h2", {}, "Change"),
      form(
        add,
        h(
          "div",
          { class: "bar" },
          field("Partitions in all", input("partitions", more), hint),
          h("button", {}, "Add them"),
        ),
      ),
      button("Delete the topic…", remove, { class: "danger" }),
    ],
  ]);
  await page.repeat(REFRESH_MS, async () => {
    const { topic } = await known("DescribeTopic", { name });
    all = topic.partitions;
    page.draw();
    const led = all.filter((one) => one.leader_id !== undefined);
    for (const one of await ends(name, led.map((one) => one.partition))) {
      Object.assign(all.find((other) => other.partition === one.partition), one);
    }
    page.draw();
  });
}

const SOURCES = { TOPIC: "this topic", CLUSTER: "the cluster", DEFAULT: "default" };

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
      await call("AlterTopicConfig", { name, ...change, request_id: requestId() });
      all = (await call("DescribeTopic", { name })).options;
      edited = null;
      return `${Object.keys(change.set ?? {})[0] ?? change.unset[0]} is changed.`;
    });
  const value = (one) => {
    if (edited !== one.name) {
      const means = meaning(one.name, one.value);
      if (means === "no bound") return means;
      return [h("code", {}, one.value), means && h("small", {}, ` ${means}`)];
    }
    const save = ({ value }) => alter({ set: { [one.name]: plain(one.name, value) } });
    const typed = input("value", { value: one.value, "aria-label": one.name, required: true });
    const buttons = [h("button", { class: "main" }, "Save"), button("Cancel", edit(null))];
    return form(save, typed, h("small", {}, one.takes), h("div", { class: "bar" }, buttons));
  };
  const change = (one) => [
    button("Change", edit(one.name), { "aria-label": `Change ${one.name}` }),
    one.source === "TOPIC" &&
      button("Reset", () => alter({ unset: [one.name] }), { "aria-label": `Reset ${one.name}` }),
  ];
  const columns = [
    { title: "Option", cell: (one) => [h("code", {}, one.name), h("small", {}, one.about)] },
    { title: "Value", cell: value },
    { title: "Set by", wide: true, cell: (one) => SOURCES[one.source] },
    page.mayWrite && { title: "Change", cell: change },
  ];
  show(() => table("Options", columns.filter(Boolean), all, { key: (one) => one.name }));
}
