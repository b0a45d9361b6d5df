// The sort order of tables. It is stored per column, so it survives a refresh of the rows.

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => unknown} cell
 * @property {false | ((row: Row) => number | undefined)} [sortKey] Default: the text of the cell.
 * @property {boolean} [number]
 * @property {boolean} [wide]
 */

/** @type {WeakMap<object, "ascending" | "descending">} */
export const directions = new WeakMap();

const collator = new Intl.Collator("en", { numeric: true });

/**
 * Sorts by a column, or reverses it. Numbers start with the largest.
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Column<Row>} column
 */
export function sortBy(columns, column) {
  const current = directions.get(column);
  const descends = current ? current === "ascending" : column.number;
  for (const other of columns) directions.delete(other);
  directions.set(column, descends ? "descending" : "ascending");
  dispatchEvent(new Event("sort"));
}

/**
 * @param {unknown} cell
 * @returns {string}
 */
function textOf(cell) {
  if (Array.isArray(cell)) return textOf(cell[0]);
  return String((cell instanceof Node ? cell.textContent : cell) ?? "");
}

/**
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 */
export function sorted(columns, rows) {
  const column = columns.find((one) => directions.has(one));
  if (!column) return rows;
  const sign = directions.get(column) === "ascending" ? 1 : -1;
  const keyed = rows.map((row) => {
    const text = textOf(column.cell(row));
    const value = column.sortKey ? column.sortKey(row) : column.number ? parseInt(text.replaceAll(",", "")) : 0;
    // Unknown values sort below zero.
    return { row, text, value: value === undefined || Number.isNaN(value) ? -1 : value };
  });
  keyed.sort((a, b) => sign * (a.value - b.value || collator.compare(a.text, b.text)));
  return keyed.map(({ row }) => row);
}
