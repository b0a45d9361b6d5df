// The subjects of the built-in schema registry, and their versions.

import { call } from "./call.js";
import { diff } from "./diff.js";
import { laidOut } from "./text.js";
import { List, field, h, select, table, tiles } from "./ui.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{name: string, subject: string, version: number}} Reference */
/** @typedef {{version: number, id: number, schema: string, schemaType?: string, references?: Reference[], metadata?: object, ruleSet?: object}} Version */

const REFRESH_MS = 10_000;
const SUBJECT_NOT_FOUND = 40401;

/** @type {Record<string, string>} */
const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** @param {string} name */
const link = (name, query = "") => h("a", { href: `#/schemas/${encodeURIComponent(name)}${query}` }, name);

/** @type {import("./sort.js").Column<Reference>[]} */
const REFERENCE_COLUMNS = [
  { title: "Name", cell: (one) => one.name },
  { title: "Subject", cell: (one) => link(one.subject, `?version=${one.version}`) },
  { title: "Version", number: true, cell: (one) => one.version },
];

/**
 * @param {Page} page
 * @param {string} path
 * @param {unknown} [fallback] The result if the subject does not exist.
 */
async function get(page, path, fallback) {
  const { status, body } = await call("ReadRegistry", { path }, { signal: page.signal });
  const response = JSON.parse(body);
  if (status === 200) return response;
  if (fallback && response.error_code === SUBJECT_NOT_FOUND) return fallback;
  throw new Error(response.message);
}

/** @param {string} schema */
function formatted(schema) {
  try {
    JSON.parse(schema);
    return laidOut(schema);
  } catch {
    // Protobuf, or an imported schema that is not valid.
    return schema.replaceAll("\r\n", "\n").trimEnd();
  }
}

/**
 * Two versions may differ only in their references, metadata or rules.
 * @param {Version} version
 */
function comparedText({ schema, references, metadata, ruleSet }) {
  const parts = Object.entries({ references, metadata, ruleSet }).filter(([, part]) => Object.keys(part ?? {}).length);
  return [formatted(schema), ...parts.map(([name, part]) => `${name}: ${JSON.stringify(part, null, 2)}`)].join("\n\n");
}

/** Shows one version of a subject, or its differences from another. */
class SubjectView {
  /** @type {number[]} */
  versions = [];
  compatibility = "";
  /** The chosen versions. An empty `base` turns the comparison off. */
  selection = { version: "", base: "" };
  /** @type {{version: Version, base?: Version} | undefined} */
  loaded;

  /**
   * @param {Page} page
   * @param {string} name
   * @param {string} id Distinguishes the controls of several subjects on one page.
   */
  constructor(page, name, id) {
    this.page = page;
    this.name = name;
    this.id = id;
    this.path = `/subjects/${encodeURIComponent(name)}/versions`;
  }

  /** @param {string} [version] Default: the latest. */
  async load(version) {
    this.versions = (await get(this.page, this.path, [])).toReversed();
    if (!this.versions.length) return;
    const config = await get(this.page, `/config/${encodeURIComponent(this.name)}?defaultToGlobal=true`);
    this.compatibility = config.compatibilityLevel;
    await this.choose({ version: version ?? String(this.versions[0]) });
  }

  /** @param {{version?: string, base?: string}} change */
  async choose(change) {
    const selection = (this.selection = { ...this.selection, ...change });
    const numbers = [selection.version, selection.base].filter(Boolean);
    const [version, base] = await Promise.all(numbers.map((one) => get(this.page, `${this.path}/${encodeURIComponent(one)}`)));
    // The response to a later choice may have arrived first.
    if (selection === this.selection) this.loaded = { version, base };
  }

  /**
   * @param {string} label
   * @param {"version" | "base"} part
   * @param {unknown[]} options
   */
  control(label, part, options) {
    /** @param {{target: HTMLSelectElement}} event */
    const onchange = ({ target }) => this.page.act(() => this.choose({ [part]: target.value }));
    return field(label, select(`${this.id}-${part}`, options, this.selection[part], { onchange }));
  }

  view() {
    if (!this.loaded) return h("p", { class: "empty" }, `The built-in registry has no subject ${this.name}.`);
    const { version, base } = this.loaded;
    const references = version.references ?? [];
    const compare = this.versions.length > 1 && this.control("Compare with", "base", [["", "none"], ...this.versions]);
    return [
      h("div", { class: "bar" }, this.control("Version", "version", this.versions), compare),
      tiles({ "Schema id": version.id, Format: FORMATS[version.schemaType ?? "AVRO"], Compatibility: this.compatibility }),
      base && h("p", {}, `Changes from version ${base.version} (id ${base.id}) to version ${version.version}:`),
      base ? diff(comparedText(base), comparedText(version)) : h("pre", { tabindex: 0 }, formatted(version.schema)),
      references.length > 0 && table(`References of ${this.name}`, REFERENCE_COLUMNS, references),
    ];
  }
}

/** @param {Page} page */
export async function subjects(page) {
  const list = new List("subjects", () => page.draw());
  const columns = [{ title: "Subject", cell: link }];
  await page.repeat(REFRESH_MS, async () => {
    const all = await get(page, "/subjects");
    page.show("Schemas", () => {
      const [shown, controls] = list.part(all, String, columns);
      return [controls, table("Subjects", columns, shown, { key: String, empty: "No subjects found in the built-in registry." })];
    });
  });
}

/**
 * @param {Page} page
 * @param {string} name
 */
export async function subject(page, name) {
  const one = new SubjectView(page, name, "subject");
  await one.load(page.query.version || undefined);
  page.show(name, () => one.view());
}

/**
 * @param {Page} page
 * @param {string} topic
 * @param {(content: () => unknown) => void} show
 */
export async function topicSchemas(page, topic, show) {
  // The topic's tabs stay usable if the registry denies the request.
  show(() => []);
  const parts = ["value", "key"].map((part) => new SubjectView(page, `${topic}-${part}`, part));
  await Promise.all(parts.map((one) => one.load()));
  show(() => parts.map((one) => h("div", {}, h("h2", {}, one.name), one.view())));
}
