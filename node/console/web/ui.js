// What the page is built of. Texts of users only ever become text: nothing here parses markup.

import { directions, sortBy, sorted } from "./sort.js";
import { visible } from "./text.js";

const SVG = "http://www.w3.org/2000/svg";
const EVENTS = ["onclick", "onsubmit", "oninput", "onchange", "ontoggle"];

function build(element, properties, content) {
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (EVENTS.includes(name)) element[name] = value;
    else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  const parts = content.flat(Infinity).filter((part) => part || part === 0);
  element.append(...parts.map((part) => (part instanceof Node ? part : visible(part))));
  return element;
}

/** An element with attributes, handlers of events, and what is in it. */
export const h = (name, properties, ...content) =>
  build(document.createElement(name), properties, content);

export const svg = (name, properties, ...content) =>
  build(document.createElementNS(SVG, name), properties, content);

/**
 * Makes what is shown like `next`, with as few changes as that takes: whoever types, reads or
 * has something open is not disturbed.
 */
export function morph(shown, next) {
  if (shown.nodeName !== next.nodeName) return void shown.replaceWith(next);
  if (!(shown instanceof Element)) {
    if (shown.data !== next.data) shown.data = next.data;
    return;
  }
  for (const { name } of [...shown.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") shown.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  for (const event of EVENTS) shown[event] = next[event];
  const key = (node) => node?.dataset?.key;
  const nodes = [...next.childNodes];
  const stay = new Set(nodes.map(key).filter(Boolean));
  const keyed = new Map();
  for (const child of [...shown.children]) {
    if (stay.has(key(child))) keyed.set(key(child), child);
    else if (key(child)) child.remove();
  }
  let at = shown.firstChild;
  for (const child of nodes) {
    const same = key(child) ? keyed.get(key(child)) : key(at) ? null : at;
    if (same === at && same) at = at.nextSibling;
    else shown.insertBefore(same ?? child, at);
    if (same) morph(same, child);
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
}

let fields = 0;

/** A control with its label. */
export function field(label, control, hint) {
  const id = control.id || (control.name ? `f-${control.name}` : `f${fields++}`);
  control.id = id;
  if (hint) control.setAttribute("aria-describedby", `${id}-hint`);
  const about = hint && h("small", { id: `${id}-hint` }, hint);
  return h("div", { class: "field" }, h("label", { for: id }, label), control, about);
}

export const input = (name, properties) => h("input", { name, autocomplete: "off", ...properties });

/** A choice of values, or of pairs of value and text. */
export const select = (name, options, chosen, properties) =>
  h(
    "select",
    { name, ...properties },
    options.map((one) => {
      const [value, text] = Array.isArray(one) ? one : [one, one];
      return h("option", { value, selected: String(value) === String(chosen) }, String(text));
    }),
  );

export const checkbox = (name, label, checked, properties) =>
  h("label", { class: "check" }, input(name, { type: "checkbox", checked, ...properties }), label);

export const button = (text, onclick, properties) =>
  h("button", { type: "button", onclick, ...properties }, text);

/** Forms whose submission is in flight. */
const submitting = new WeakSet();

/** A form whose fields `send` gets by name. A double click submits it once. */
export const form = (send, ...content) =>
  h(
    "form",
    {
      // The response to the first click may arrive before the second click.
      onclick: (event) => {
        if (event.detail > 1 && event.target.type === "submit") event.preventDefault();
      },
      onsubmit: async (event) => {
        event.preventDefault();
        const { target } = event;
        if (submitting.has(target)) return;
        submitting.add(target);
        try {
          await send(Object.fromEntries(new FormData(target)), target);
        } finally {
          submitting.delete(target);
        }
      },
    },
    content,
  );

/**
 * A table. A column has a title, and what stands in the cell of a row. `number` is set to the
 * right, `wide` is left out where the screen is narrow.
 * @type {<Row>(caption: string, columns: object[], rows: Row[], options?: {key?: (row: Row) => unknown, empty?: string}) => HTMLElement}
 */
export function table(caption, columns, rows, { key, empty = `No ${caption.toLowerCase()}.` } = {}) {
  const kind = ({ number, wide }) => [number && "number", wide && "wide"].filter(Boolean).join(" ");
  const heading = (column) => {
    const isSortable = column.sortKey !== false && rows.length > 1;
    const title = isSortable ? button(column.title, () => sortBy(columns, column)) : column.title;
    return h("th", { class: kind(column) || null, scope: "col", "aria-sort": directions.get(column) }, title);
  };
  const cell = (column, row) => h("td", { class: kind(column) || null }, column.cell(row));
  const head = h("tr", {}, columns.map(heading));
  const body = sorted(columns, rows).map((row) =>
    h("tr", { "data-key": key?.(row) }, columns.map((column) => cell(column, row))),
  );
  if (!rows.length) return h("p", { class: "empty" }, empty);
  return h(
    "div",
    { class: "scroll", tabindex: 0, role: "region", "aria-label": caption },
    h("table", {}, h("caption", {}, caption), h("thead", {}, head), h("tbody", {}, body)),
  );
}

/** Labelled figures, from an object. */
export const tiles = (figures) =>
  h("dl", { class: "tiles" }, Object.entries(figures).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));

/** Rows that are shown at once. More are found by their name, or on the next page. */
const ROWS = 50;

/** A long list: what is looked for in it, and which part is shown. */
export class List {
  wanted = "";
  page = 0;

  constructor(name, draw) {
    this.name = name;
    this.draw = draw;
  }

  /** The part of the rows that is shown, and the controls for the others. */
  part(rows, text, columns) {
    const wanted = this.wanted.toLowerCase();
    const found = sorted(columns, rows.filter((row) => text(row).toLowerCase().includes(wanted)));
    const last = Math.max(0, Math.ceil(found.length / ROWS) - 1);
    this.page = Math.min(this.page, last);
    const first = this.page * ROWS;
    const shown = found.slice(first, first + ROWS);
    const go = (page) => () => {
      this.page = page;
      this.draw();
    };
    const find = input("find", {
      id: `find-${this.name.replaceAll(" ", "-")}`,
      type: "search",
      value: this.wanted,
      oninput: (event) => {
        this.wanted = event.target.value;
        this.page = 0;
        this.draw();
      },
    });
    const place = found.length > ROWS && `${first + 1} to ${first + shown.length} of `;
    const total = `${found.length.toLocaleString("en")} ${this.name}`;
    const controls = h(
      "div",
      { class: "bar" },
      field(`Filter ${this.name}`, find),
      h("span", { role: "status" }, place, found.length === 1 ? total.slice(0, -1) : total),
      last > 0 && button("Previous", go(this.page - 1), { disabled: this.page === 0 }),
      last > 0 && button("Next", go(this.page + 1), { disabled: this.page === last }),
    );
    return [shown, controls];
  }
}

/** Asks before something is done that cannot be undone. With `name`, it has to be typed. */
export function confirmed(question, action, name) {
  return new Promise((resolve) => {
    const close = (answer) => {
      dialog.close();
      dialog.remove();
      resolve(answer);
    };
    const typed = name && input("typed", { required: true });
    const send = (values) => {
      if (name && values.typed !== name) {
        typed.setCustomValidity(`Type ${name} to confirm`);
        typed.reportValidity();
        typed.oninput = () => typed.setCustomValidity("");
      } else close(true);
    };
    const buttons = h(
      "div",
      { class: "bar" },
      h("button", { class: "danger" }, action),
      button("Cancel", () => close(false)),
    );
    const content = form(send, h("p", {}, question), name && field(`Type ${name} to confirm`, typed), buttons);
    const dialog = h("dialog", { "aria-label": action }, content);
    dialog.addEventListener("cancel", () => close(false));
    document.body.append(dialog);
    dialog.showModal();
  });
}
