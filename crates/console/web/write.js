// A record written by hand, or one that is sent again.

import { call } from "./call.js";
import { count, partitionOf, size, text, visible } from "./text.js";
import { checkbox, field, form, h, select } from "./ui.js";

/** What the form begins with: the record that is to be sent again, if there is one. */
export const draft = { topic: null, record: null };

/** The draft's record if it is from this topic. A draft fills only one form. */
export function takeDraft(topic) {
  const record = draft.topic === topic ? draft.record : null;
  draft.record = null;
  return record;
}

const bytesOf = (typed) => new TextEncoder().encode(typed);

/** Headers as they are typed: a name, a colon and a value on each line. */
function headersOf(typed) {
  const lines = typed.split("\n").filter((line) => line.trim());
  return lines.map((line) => {
    const [name, value] = line.split(/:(.*)/s, 2);
    return { name: bytesOf(name.trim()), value: value && bytesOf(value.trim()) };
  });
}

const sameBytes = (one, other) =>
  one && other ? one.length === other.length && one.every((byte, at) => byte === other[at]) : !one && !other;

/** The text of bytes, or `null` if a text area would alter it or hide a part of it. */
function editable(bytes) {
  const found = text(bytes);
  return found !== null && visible(found) === found ? found : null;
}

/** Headers as lines of text, or `null` if parsing those lines would give other headers. */
function editableHeaders(headers) {
  const line = ({ name, value }) => (value ? [name, value] : [name]).map(editable).join(": ");
  const typed = headers.map(line).join("\n");
  const parsed = headersOf(typed);
  const isSame = ({ name, value }, at) => sameBytes(name, parsed[at].name) && sameBytes(value, parsed[at].value);
  return parsed.length === headers.length && headers.every(isSame) ? typed : null;
}

/** The form, filled with `record` if there is one. Unedited fields keep their bytes. */
export function writeForm(page, topic, partitions, record) {
  const startsNull = { key: !record?.key, value: Boolean(record) && !record.value };
  const control = (name, bytes) => {
    const found = bytes ? editable(bytes) : "";
    if (found === null) {
      return h("output", { name }, `${size(bytes.length)}, binary or with control characters: sent unchanged`);
    }
    const oninput = ({ target }) => {
      target.form.elements[`no-${name}`].checked = startsNull[name] && target.value === "";
    };
    return h("textarea", { name, rows: name === "value" ? 8 : 2, spellcheck: "false", oninput }, found);
  };
  const headers = record?.headers ?? [];
  const typedHeaders = editableHeaders(headers);
  const keepsHeaders = typedHeaders === null;

  /** Clients differ in how they hash keys, so an unchanged key stays in its partition. */
  const defaultPartition = (key) => {
    if (record && sameBytes(key, record.key)) return record.partition;
    return key ? partitionOf(key, partitions.length) : Math.floor(Math.random() * partitions.length);
  };

  const send = (values) =>
    page.act(async () => {
      const bytes = (name) => {
        if (values[`no-${name}`]) return undefined;
        return name in values ? bytesOf(values[name].replace(/\r\n/g, "\n")) : record[name];
      };
      const sent = { key: bytes("key"), value: bytes("value") };
      sent.headers = keepsHeaders ? headers : headersOf(values.headers);
      const partition = values.partition === "" ? defaultPartition(sent.key) : Number(values.partition);
      const request = { topic, partition, records: { records: [sent] } };
      const answer = await call("Produce", request, { leads: `${topic}/${partition}` });
      return `Written to partition ${partition} at offset ${answer.base_offset}.`;
    });

  const automatic = record ? `${record.partition}, unless the key changes` : "By its key, or any";
  const places = [["", automatic], ...partitions];
  const about = record && `As the one at offset ${record.offset} of partition ${record.partition}.`;
  return form(
    send,
    about && h("p", {}, about),
    field("Key", control("key", record?.key)),
    checkbox("no-key", "Without a key", startsNull.key),
    field("Value", control("value", record?.value)),
    checkbox("no-value", "Without a value: removes the key from a compacted topic", startsNull.value),
    keepsHeaders
      ? h("p", {}, `${count(headers.length, "header")}, sent unchanged`)
      : field("Headers", h("textarea", { name: "headers", rows: 2 }, typedHeaders), "name: value, one a line"),
    field("Partition", select("partition", places, "")),
    h("div", { class: "bar" }, h("button", { class: "main" }, "Write it")),
  );
}
