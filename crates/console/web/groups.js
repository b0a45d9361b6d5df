// Consumer groups: how far behind they are, how that went, and where they are to go on.

import { call, each, everywhere } from "./call.js";
import { ends } from "./records.js";
import { count, duration, moment, number, time } from "./text.js";
import { List, button, chart, confirmed, field, form, h, input, select, table } from "./ui.js";

const REFRESH_MS = 5_000;

const STATES = { EMPTY: "no members", RECONCILING: "rebalancing", STABLE: "stable" };

const total = (lags) => lags.reduce((sum, one) => sum + one.records, 0);
const oldest = (lags) => Math.max(0, ...lags.map((one) => one.seconds));

const age = (seconds) => (seconds ? duration(seconds) : "");

/** Says which nodes gave no answer. */
export const silentNodes = (silent, things) =>
  silent.length > 0 &&
  h("p", { class: "warn" }, `No answer from node ${silent.join(", ")}: ${things} may be missing.`);

export async function groups(page) {
  let all = [];
  let silent = [];
  const list = new List("groups", () => page.draw());
  const link = (name) => `#/groups/${encodeURIComponent(name)}`;
  const columns = [
    { title: "Group", cell: (one) => h("a", { href: link(one.group) }, one.group) },
    { title: "State", wide: true, cell: (one) => STATES[one.state] },
    { title: "Members", number: true, cell: (one) => one.members },
    { title: "Lag", number: true, cell: (one) => number(total(one.lags)) },
    { title: "Behind", number: true, cell: (one) => age(oldest(one.lags)) },
  ];
  page.show("Groups", () => {
    const [shown, controls] = list.part(all, (one) => one.group);
    const empty = "No group reads here.";
    return [
      silentNodes(silent, "groups"),
      controls,
      table("Groups", columns, shown, { key: (one) => one.group, empty }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const [listed, lags] = await Promise.all([everywhere("ListGroups"), everywhere("DescribeLag")]);
    const behind = Map.groupBy(lags.answers.flatMap((one) => one.partitions), (one) => one.group);
    const found = listed.answers.flatMap((one) => one.groups);
    all = found.map((one) => ({ ...one, lags: behind.get(one.group) ?? [] }));
    all.sort((one, other) => total(other.lags) - total(one.lags) || (one.group < other.group ? -1 : 1));
    silent = listed.silent;
    page.draw();
  });
}

/** The records that all partitions were behind, by time. */
function history(lags) {
  const sums = new Map();
  for (const sample of lags.flatMap((lag) => lag.before)) {
    sums.set(sample.at_ms, (sums.get(sample.at_ms) ?? 0) + sample.records);
  }
  return [...sums].sort(([one], [other]) => one - other);
}

export async function group(page, name) {
  let described = { members: [], offsets: [] };
  let lags = [];
  let plan = null;
  const leads = `group/${name}`;

  const partitions = [
    { title: "Partition", cell: (one) => `${one.topic}/${one.partition}` },
    { title: "Committed", number: true, cell: (one) => number(one.offset) },
    { title: "Lag", number: true, cell: (one) => (one.lag ? number(one.lag.records) : "?") },
    { title: "Behind", number: true, cell: (one) => age(one.lag?.seconds) },
    { title: "Committed at", wide: true, cell: (one) => time(one.committed_at_ms) },
    { title: "Member", wide: true, cell: (one) => one.member },
  ];
  const members = [
    { title: "Client id", cell: (one) => one.client_id || one.member_id },
    { title: "Host", cell: (one) => one.host },
    {
      title: "Partitions",
      cell: (one) =>
        one.assigned.map((of) => `${of.topic}: ${of.partitions.join(", ")}`).join("; ") || "none",
    },
  ];

  const rows = () => {
    const place = (one) => `${one.topic}/${one.partition}`;
    const lag = new Map(lags.map((one) => [place(one), one]));
    const has = (one) => (member) =>
      member.assigned.some((of) => of.topic === one.topic && of.partitions.includes(one.partition));
    return described.offsets.map((one) => {
      const member = described.members.find(has(one));
      return { ...one, lag: lag.get(place(one)), member: member?.client_id || member?.member_id || "" };
    });
  };

  /** Shows what would be set; nothing changes yet. */
  const prepare = (values) =>
    page.act(async () => {
      const of = described.offsets.filter((one) => values.topic === one.topic);
      const wanted = values.partition === "" ? of : of.filter((one) => one.partition === Number(values.partition));
      const places = await ends(values.topic, wanted.map((one) => one.partition));
      const at = values.to === "time" ? moment(values.at, Date.now()) : null;
      plan = await each(places, async ({ partition, first, last }) => {
        const before = wanted.find((one) => one.partition === partition).offset;
        let offset = { start: first, end: last, offset: Number(values.at), by: before + Number(values.at) }[values.to];
        if (at !== null) {
          const request = { topic: values.topic, partition, position: "TIMESTAMP", timestamp_ms: at };
          const found = await call("ListOffsets", request, { leads: `${values.topic}/${partition}` });
          offset = found.offset;
        }
        if (!Number.isInteger(offset)) throw new Error(`${values.at} is no number`);
        const inside = Math.min(last, Math.max(first, offset));
        return { topic: values.topic, partition, before, offset: inside };
      });
    });
  const commit = () =>
    page.act(async () => {
      const offsets = plan.map(({ topic, partition, offset }) => ({ topic, partition, offset }));
      await call("CommitOffsets", { group: name, offsets }, { leads });
      plan = null;
      await load();
      return `${count(offsets.length, "offset")} set.`;
    });
  const planned = [
    { title: "Partition", cell: (one) => `${one.topic}/${one.partition}` },
    { title: "Is", number: true, cell: (one) => number(one.before) },
    { title: "Would be", number: true, cell: (one) => number(one.offset) },
    {
      title: "Records",
      number: true,
      cell: ({ before, offset }) =>
        offset < before ? `${number(before - offset)} again` : `${number(offset - before)} skipped`,
    },
  ];
  const places = [
    ["start", "The start"],
    ["end", "The end"],
    ["time", "A time"],
    ["offset", "An offset"],
    ["by", "So many records on, or back"],
  ];
  let to = "start";
  const seek = () => {
    const topics = [...new Set(described.offsets.map((one) => one.topic))];
    const all = [...new Set(described.offsets.map((one) => one.partition))].sort((a, b) => a - b);
    const choose = (event) => {
      to = event.target.value;
      page.draw();
    };
    const hint = { time: "2026-01-31 12:00, or 10m for ten minutes ago", by: "-100 goes back" }[to];
    return [
      h("h2", {}, "Set offsets"),
      described.members.length > 0 &&
        h("p", { class: "warn" }, `It has ${count(described.members.length, "member")}. Stop them first: only then offsets can be set.`),
      form(
        prepare,
        h(
          "div",
          { class: "bar" },
          field("Topic", select("topic", topics)),
          field("Partition", select("partition", [["", "All"], ...all])),
          field("To", select("to", places, to, { onchange: choose })),
          ["time", "offset", "by"].includes(to) && field("Which", input("at", { required: true }), hint),
          h("button", {}, "Show what would be set"),
        ),
      ),
      plan && table("What would be set", planned, plan),
      plan && h("div", { class: "bar" }, button("Set these offsets", commit, { class: "main" })),
    ];
  };
  const remove = async () => {
    if (!(await confirmed(`Group ${name} is deleted, with its offsets.`, "Delete the group"))) return;
    await page.act(async () => {
      await call("DeleteGroup", { group: name }, { leads });
      page.go("#/groups");
      return `Group ${name} is deleted.`;
    });
  };

  page.show(name, () => {
    const records = [...history(lags), [Date.now(), total(lags)]];
    const behind = `${count(total(lags), "record")} behind`;
    const since = oldest(lags) ? `, the oldest written ${age(oldest(lags))} ago` : "";
    return [
      h("p", {}, `${STATES[described.state] ?? ""}, ${behind}${since}.`),
      records.length > 1 && chart("Records behind in the last hour", records, number),
      table("Partitions", partitions, rows(), { key: (one) => `${one.topic}/${one.partition}` }),
      table("Members", members, described.members, { key: (one) => one.member_id, empty: "It has no members." }),
      page.mayWrite && described.offsets.length > 0 && seek(),
      page.mayWrite && button("Delete the group…", remove, { class: "danger" }),
    ];
  });
  const load = async () => {
    described = await call("DescribeGroup", { group: name }, { leads });
    // Its coordinator is the one that knows.
    lags = (await call("DescribeLag", { group: name }, { node: described.header.node_id })).partitions;
    page.draw();
  };
  await page.repeat(REFRESH_MS, load);
}
