// Lists the clients of each node, and their recent rejections.

import { everywhere } from "./call.js";
import { count, number, time, visible } from "./text.js";
import { List, h, table } from "./ui.js";

/** @typedef {{reason: string, message: string, remedy: string, count: number, last_at_ms: number}} Rejection */
/** @typedef {{node: number, client_id: string, user: string, host: string, protocol: string, software: string, software_version: string, connections: number, acks: string, rejections: Rejection[]}} Client */

const REFRESH_MS = 5_000;

/** @param {Client} one */
const key = (one) => JSON.stringify([one.client_id, one.user, one.host, one.protocol, one.software, one.software_version, one.node]);

/** @param {Client} one */
const lastRejected = (one) => one.rejections[0]?.last_at_ms ?? 0;

/** @param {Rejection} one */
const rejection = (one) =>
  h(
    "p",
    {},
    h("strong", {}, one.reason),
    `: ${visible(one.message)}`,
    h("small", {}, `${count(one.count, "time")}, last at ${time(one.last_at_ms).slice(0, 19)}. ${one.remedy}`),
  );

/** @type {import("./sort.js").Column<Client>[]} */
const COLUMNS = [
  { title: "Client", cell: (one) => [visible(one.client_id) || "–", h("small", {}, `${one.protocol} from ${one.host}`)] },
  { title: "User", wide: true, cell: (one) => visible(one.user) || "–" },
  { title: "Software", wide: true, cell: (one) => visible(`${one.software} ${one.software_version}`.trim()) || "–" },
  { title: "Node", number: true, wide: true, cell: (one) => number(one.node) },
  { title: "Connections", number: true, wide: true, cell: (one) => number(one.connections) },
  { title: "Acks", wide: true, cell: (one) => one.acks || "–" },
  { title: "Recent rejections", sortKey: lastRejected, cell: (one) => one.rejections.map(rejection) },
];

/** @param {import("./app.js").Page} page */
export async function clients(page) {
  /** @type {Client[] | undefined} */
  let all;
  /** @type {number[]} */
  let missing = [];
  const list = new List("clients", () => page.draw());

  page.show("Clients", () => {
    if (!all) return [];
    const [shown, controls] = list.part(all, key, COLUMNS);
    return [
      missing.length > 0 && h("p", {}, `These nodes did not respond, so their clients are missing: ${missing.join(", ")}.`),
      controls,
      table("Clients", COLUMNS, shown, { key }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const { answers, silent } = await everywhere("ListClients");
    /** @type {Client[]} */
    const found = answers.flatMap(({ header, clients: listed }) => listed.map((/** @type {Client} */ one) => ({ ...one, node: header.node_id })));
    all = found.toSorted((a, b) => Math.sign(lastRejected(b)) - Math.sign(lastRejected(a)) || key(a).localeCompare(key(b)));
    missing = silent;
    page.draw();
  });
}
