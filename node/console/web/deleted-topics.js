// Lists and restores deleted topics.

import { call, requestId } from "./call.js";
import { count, number, time } from "./text.js";
import { topicTabs } from "./topics.js";
import { List, button, checkbox, field, form, h, input, table } from "./ui.js";

/** @typedef {{name: string, topic_id: Uint8Array, partitions: number, deleted_at_ms: number, expires_at_ms: number, lost_partitions: number[]}} DeletedTopic */

const REFRESH_MS = 5_000;

/**
 * Several deleted topics may have the same name.
 * @param {DeletedTopic} topic
 */
const key = (topic) => topic.topic_id.join();

/** @param {number} ms */
const timestamp = (ms) => time(ms).slice(0, 19);

/** @param {import("./app.js").Page} page */
export async function deletedTopics(page) {
  /** @type {DeletedTopic[] | undefined} */
  let all;
  /** @type {string | undefined} The key of the topic whose form is open. */
  let selected;
  const list = new List("deleted topics", () => page.draw());

  /** @param {string} [next] */
  const select = (next) => () => {
    selected = next;
    page.draw();
    document.getElementById("f-name")?.focus();
  };
  /** @param {DeletedTopic} topic */
  const restoreForm = ({ name, topic_id, deleted_at_ms: deleted, lost_partitions: lost }) => {
    /** @param {Record<string, string>} values */
    const restore = (values) =>
      page.act(async () => {
        // A new name needs more permissions.
        const new_name = values.name === name ? "" : values.name;
        await call("RestoreTopic", { name, topic_id, new_name, accept_loss: "loss" in values, request_id: requestId() });
        page.go(`#/topics/${encodeURIComponent(values.name)}/partitions`);
        return `Restored topic ${values.name}.`;
      });
    return form(
      restore,
      h("h2", {}, `Restore ${name}, deleted at ${timestamp(deleted)}`),
      field("Restore as", input("name", { value: name, required: true }), "Its groups and queues continue under this name"),
      lost.length > 0 && checkbox("loss", `Accept the loss of records in ${count(lost.length, "partition")}`, false, { required: true }),
      h("div", { class: "bar" }, h("button", { class: "main" }, "Restore topic"), button("Cancel", select())),
    );
  };
  /** @type {import("./sort.js").Column<DeletedTopic>[]} */
  const columns = [
    {
      title: "Topic",
      cell: ({ name, lost_partitions: lost }) => [name, lost.length > 0 && h("small", {}, `${count(lost.length, "partition")} lost`)],
    },
    { title: "Partitions", number: true, wide: true, cell: (one) => number(one.partitions) },
    { title: "Deleted", wide: true, cell: (one) => timestamp(one.deleted_at_ms) },
    { title: "Expires", cell: (one) => timestamp(one.expires_at_ms) },
  ];
  if (page.mayWrite) {
    columns.push({ title: "Actions", sortKey: false, cell: (one) => button("Restore…", select(key(one)), { "aria-label": `Restore ${one.name}` }) });
  }

  page.show("Deleted topics", () => {
    if (!all) return topicTabs("deleted-topics");
    const [shown, controls] = list.part(all, (/** @type {DeletedTopic} */ one) => one.name, columns);
    const topic = all.find((one) => key(one) === selected);
    return [
      topicTabs("deleted-topics"),
      topic && h("div", { "data-key": selected }, restoreForm(topic)),
      controls,
      table("Topics that can be restored", columns, shown, { key }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    all = (await call("ListDeletedTopics", {}, { signal: page.signal })).topics.toReversed();
    page.draw();
  });
}
