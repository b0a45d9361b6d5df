// Consumer groups: how far behind they are, how that went, and where they are to go on.

import { call, each, everywhere } from "./call.js";
import { chart } from "./chart.js";
import { parseInteger, parseTime, timeHint, timeZone } from "./parse.js";
import { ends } from "./partition.js";
import { count, duration, number, time } from "./text.js";
import { List, button, confirmed, field, form, h, input, select, table } from "./ui.js";

const REFRESH_MS = 5_000;

const STATES = { EMPTY: "empty", RECONCILING: "rebalancing", STABLE: "stable" };

const total = (lags) => lags.reduce((sum, one) => sum + one.records, 0);
const oldest = (lags) => Math.max(0, ...lags.map((one) => one.seconds));

const age = (seconds) => (seconds ? duration(seconds) : "");

/** Says which nodes gave no answer. */
export const silentNodes = (silent, things) =>
  silent.length > 0 &&
  h("p", { class: "warn" }, `No response from node ${silent.join(", ")}. ${things} may be incomplete.`);

/** All groups with their lag, or with `topic` only those that read it. */
export async function groups(page, { topic, show = (content) => page.show("Consumer groups", content) }) {
  let all = null;
  let silent = [];
  let unmeasured = 0;
  let isIncomplete = false;
  const list = new List("groups", () => page.draw());
  const link = (name) => `#/groups/${encodeURIComponent(name)}`;
  const columns = [
    { title: "Group", cell: (one) => h("a", { href: link(one.group) }, one.group) },
    { title: "State", wide: true, cell: (one) => STATES[one.state] },
    { title: "Members", number: true, cell: (one) => one.members },
    { title: "Lag", number: true, cell: (one) => (one.lags.length ? number(total(one.lags)) : "–") },
    { title: "Time lag", number: true, sortKey: (one) => oldest(one.lags), cell: (one) => age(oldest(one.lags)) },
  ];
  show(() => {
    if (!all) return [];
    const [shown, controls] = list.part(all, (one) => one.group, columns);
    const empty = topic ? "No group with committed offsets for this topic was found." : "No groups found.";
    return [
      silentNodes(silent, "The list"),
      unmeasured > 0 && h("p", { class: "warn" }, `Lag excludes ${count(unmeasured, "partition")} over max_lag_partitions.`),
      isIncomplete && h("p", { class: "warn" }, "Lag excludes partitions whose leader or coordinator did not respond."),
      controls,
      table("Groups", columns, shown, { key: (one) => one.group, empty }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const [listed, lags] = await Promise.all([everywhere("ListGroups"), everywhere("DescribeLag")]);
    const partitions = lags.answers.flatMap((one) => one.partitions).filter((one) => !topic || one.topic === topic);
    const behind = Map.groupBy(partitions, (one) => one.group);
    const found = listed.answers.flatMap((one) => one.groups).filter((one) => !topic || behind.has(one.group));
    all = found.map((one) => ({ ...one, lags: behind.get(one.group) ?? [] }));
    all.sort((one, other) => total(other.lags) - total(one.lags) || (one.group < other.group ? -1 : 1));
    silent = [...new Set([...listed.silent, ...lags.silent])];
    unmeasured = lags.answers.reduce((sum, one) => sum + one.left_out, 0);
    isIncomplete = lags.answers.some((one) => one.is_incomplete);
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
    { title: "Committed offset", number: true, cell: (one) => number(one.offset) },
    { title: "Lag", number: true, cell: (one) => (one.lag ? number(one.lag.records) : "?") },
    { title: "Time lag", number: true, sortKey: (one) => one.lag?.seconds, cell: (one) => age(one.lag?.seconds) },
    { title: `Last commit (${timeZone()})`, wide: true, cell: (one) => time(one.committed_at_ms) },
    { title: "Member", wide: true, cell: (one) => one.member },
  ];
  const members = [
    { title: "Client ID", cell: (one) => one.client_id || one.member_id },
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

  const discard = () => {
    plan = null;
    page.draw();
  };

  /** Shows what would be set; nothing changes yet. */
  const prepare = (values) =>
    page.act(async () => {
      discard();
      const of = described.offsets.filter((one) => values.topic === one.topic);
      const wanted = values.partition === "" ? of : of.filter((one) => one.partition === Number(values.partition));
      if (!wanted.length) throw new Error(`The group has no offset for ${values.topic}/${values.partition}.`);
      const at = values.to === "time" ? parseTime(values.at, Date.now()) : null;
      const exact = values.to === "offset" && parseInteger(values.at, "offset");
      const shift = values.to === "by" && parseInteger(values.at, "shift", { signed: true });
      const places = await ends(values.topic, wanted.map((one) => one.partition));
      const offsets = await each(places, async ({ partition, first, last }) => {
        const before = wanted.find((one) => one.partition === partition).offset;
        let offset = { start: first, end: last, offset: exact, by: before + shift }[values.to];
        if (at !== null) {
          const request = { topic: values.topic, partition, position: "TIMESTAMP", timestamp_ms: at };
          const found = await call("ListOffsets", request, { leads: `${values.topic}/${partition}` });
          offset = found.offset;
        }
        const inside = Math.min(last, Math.max(first, offset));
        const note = inside !== offset && `${number(offset)} is out of range`;
        return { topic: values.topic, partition, before, offset: inside, note };
      });
      plan = { offsets, caption: at === null ? "New offsets" : `Offsets at ${time(at)} (${timeZone()})` };
    });
  const commit = () =>
    page.act(async () => {
      const offsets = plan.offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset }));
      await call("CommitOffsets", { group: name, offsets }, { leads });
      discard();
      await load();
      return `${count(offsets.length, "offset")} reset.`;
    });
  const planned = [
    { title: "Partition", cell: (one) => `${one.topic}/${one.partition}` },
    { title: "Current offset", number: true, cell: (one) => number(one.before) },
    { title: "New offset", number: true, cell: (one) => [number(one.offset), one.note && h("small", {}, one.note)] },
    {
      title: "Effect",
      number: true,
      cell: ({ before, offset }) =>
        offset < before ? `${number(before - offset)} replayed` : `${number(offset - before)} skipped`,
    },
  ];
  const places = [
    ["start", "Earliest"],
    ["end", "Latest"],
    ["time", "Time"],
    ["offset", "Offset"],
    ["by", "Shift by N records"],
  ];
  let to = "start";
  const seek = () => {
    const topics = [...new Set(described.offsets.map((one) => one.topic))];
    const all = [...new Set(described.offsets.map((one) => one.partition))].sort((a, b) => a - b);
    const choose = (event) => {
      to = event.target.value;
      discard();
    };
    const members = described.members.length;
    const warning = `The group has ${count(members, "active member")}. Stop all consumers before resetting offsets.`;
    const label = { time: "Time", offset: "Offset", by: "Records" }[to];
    const hint = { time: timeHint(), by: "A negative number moves back" }[to];
    return [
      h("h2", {}, "Reset offsets"),
      // Optional content has a fixed slot, or its appearance would rebuild and reset the form.
      h("div", {}, members > 0 && h("p", { class: "warn" }, warning)),
      form(
        prepare,
        h(
          "div",
          // A preview is valid only for the values that produced it.
          { class: "bar", oninput: discard },
          field("Topic", select("topic", topics)),
          field("Partition", select("partition", [["", "All"], ...all])),
          field("Reset to", select("to", places, to, { onchange: choose })),
          label && field(label, input("at", { required: true }), hint),
          h("button", {}, "Preview"),
        ),
      ),
      plan && table(plan.caption, planned, plan.offsets),
      plan && h("div", { class: "bar" }, button("Apply new offsets", commit, { class: "main" })),
    ];
  };
  const remove = async () => {
    if (!(await confirmed(`Delete group ${name} and its committed offsets?`, "Delete group"))) return;
    await page.act(async () => {
      await call("DeleteGroup", { group: name }, { leads });
      page.go("#/groups");
      return `Deleted group ${name}.`;
    });
  };

  page.show(name, () => {
    const records = [...history(lags), [Date.now(), total(lags)]];
    if (!described.state) return [];
    const isMeasured = rows().every((one) => one.lag);
    const behind = `${isMeasured ? "" : "at least "}${count(total(lags), "record")}`;
    const since = oldest(lags) ? ` The oldest unread record is ${age(oldest(lags))} old.` : "";
    return [
      h("p", {}, `State: ${STATES[described.state] ?? "unknown"}. Lag: ${behind}.${since}`),
      h("div", {}, records.length > 1 && isMeasured && chart("Lag in the last hour (records)", records, number)),
      table("Partitions", partitions, rows(), { key: (one) => `${one.topic}/${one.partition}` }),
      table("Members", members, described.members, { key: (one) => one.member_id, empty: "The group has no active members." }),
      page.mayWrite && described.offsets.length > 0 && seek(),
      page.mayWrite && button("Delete group…", remove, { class: "danger" }),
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
