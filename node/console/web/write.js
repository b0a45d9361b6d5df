// A record written by hand, or one that is sent again.

import { call } from "./call.js";
import { brief, number, partitionOf, size, text, visible } from "./text.js";
import { button, checkbox, field, form, h, input, select } from "./ui.js";

/** What the form begins with: the record that is to be sent again, if there is one. */
export const draft = { topic: null, record: null };

/** The draft's record if it is from this topic. A draft fills only one form. */
export function takeDraft(topic) {
  const record = draft.topic === topic ? draft.record : null;
  draft.record = null;
  return record;
}

const bytesOf = (typed) => new TextEncoder().encode(typed);

const sameBytes = (one, other) =>
  one && other ? one.length === other.length && one.every((byte, at) => byte === other[at]) : !one && !other;

/** The text of bytes, or `null` if a text area would alter it or hide a part of it. */
function editable(bytes) {
  const found = text(bytes);
  return found !== null && visible(found) === found ? found : null;
}

/** Returns the view of the form, filled with `record` if there is one. Unedited fields keep their bytes. */
export function writeForm(page, topic, partitions, record, partitioner) {
  const startsNull = { key: !record?.key, value: Boolean(record) && !record.value };
  const control = (name, bytes) => {
    const found = bytes ? editable(bytes) : "";
    if (found === null) {
      return h("output", { name }, `${size(bytes.length)}, not editable as text: sent unchanged`);
    }
    const oninput = ({ target }) => {
      target.form.elements[`no-${name}`].checked = startsNull[name] && target.value === "";
    };
    return h("textarea", { name, rows: name === "value" ? 8 : 2, spellcheck: "false", oninput }, found);
  };

  // Names and values have separate inputs, because either may contain any separator.
  let nextId = 0;
  let headers = (record?.headers ?? []).map((header) => ({ ...header, id: nextId++ }));
  const addHeader = () => {
    headers.push({ name: new Uint8Array(), value: new Uint8Array(), id: nextId++ });
    page.draw();
    document.getElementById(`f-header-name-${nextId - 1}`).focus();
  };
  const headerControl = (header, part) => {
    const name = `header-${part}-${header.id}`;
    const found = header[part] ? editable(header[part]) : "";
    // An input strips line breaks.
    if (found === null || found.includes("\n")) return h("output", { name }, `${brief(header[part])} (sent unchanged)`);
    return input(name, { value: found, placeholder: !header[part] && "null", required: part === "name" && header.id >= (record?.headers.length ?? 0) });
  };
  const headerRow = (header, index) => {
    const remove = () => {
      headers = headers.filter((other) => other !== header);
      page.draw();
    };
    return h(
      "div",
      { class: "bar", "data-key": `header-${header.id}` },
      ["name", "value"].map((part) => field(`Header ${index + 1} ${part}`, headerControl(header, part))),
      button("Remove", remove, { "aria-label": `Remove header ${index + 1}` }),
    );
  };
  const headerBytes = (values, header, part) => {
    const typed = values[`header-${part}-${header.id}`];
    return typed === undefined || (typed === "" && !header[part]) ? header[part] : bytesOf(typed);
  };

  /** Clients differ in how they hash keys, so an unchanged key stays in its partition. */
  const defaultPartition = (key) => {
    if (record && sameBytes(key, record.key)) return record.partition;
    return key ? partitionOf(key, partitions.length, partitioner) : Math.floor(Math.random() * partitions.length);
  };

  const send = (values) =>
    page.act(async () => {
      const bytes = (name) => {
        if (values[`no-${name}`]) return undefined;
        return name in values ? bytesOf(values[name].replace(/\r\n/g, "\n")) : record[name];
      };
      const sent = { key: bytes("key"), value: bytes("value") };
      sent.headers = headers.map((one) => ({ name: headerBytes(values, one, "name"), value: headerBytes(values, one, "value") }));
      const partition = values.partition === "" ? defaultPartition(sent.key) : Number(values.partition);
      const request = { topic, partition, records: { records: [sent] } };
      const answer = await call("Produce", request, { leads: `${topic}/${partition}` });
      return `Produced to partition ${partition} at offset ${number(answer.base_offset)}.`;
    });

  const automatic = record ? `${record.partition}, unless the key changes` : "Automatic (key hash, or random)";
  const places = [["", automatic], ...partitions];
  const about = record && `Copy of partition ${record.partition}, offset ${number(record.offset)}. The copy gets a new timestamp.`;
  return () =>
    form(
      send,
      about && h("p", {}, about),
      field("Key", control("key", record?.key)),
      checkbox("no-key", "Null key", startsNull.key),
      field("Value", control("value", record?.value)),
      checkbox("no-value", "Null value (a tombstone: deletes the key from a compacted topic)", startsNull.value),
      h("div", {}, headers.map(headerRow)),
      button("Add header", addHeader),
      field("Partition", select("partition", places, "")),
      h("div", { class: "bar" }, h("button", { class: "main" }, "Produce record")),
    );
}
