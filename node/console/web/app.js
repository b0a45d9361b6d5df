// The frame of the console: which page is shown, who is logged in, and what became of an action.

import { call, session } from "./call.js";
import { cluster } from "./cluster.js";
import { group, groups } from "./groups.js";
import { topic, topics } from "./topics.js";
import { button, field, form, h, input, morph } from "./ui.js";

/** Returns a view whose module is downloaded at its first use. */
const lazy = (file, name) => async (...parameters) => (await import(file))[name](...parameters);

const PAGES = {
  cluster,
  topics,
  groups,
  schemas: lazy("./subjects.js", "subjects"),
  queues: lazy("./queues.js", "queues"),
  mirrors: lazy("./mirrors.js", "mirrors"),
  autopilot: lazy("./autopilot.js", "autopilot"),
  clients: lazy("./clients.js", "clients"),
  access: lazy("./access.js", "access"),
  audit: lazy("./audit.js", "audit"),
  reassignments: lazy("./reassignments.js", "reassignments"),
  "deleted-topics": lazy("./deleted-topics.js", "deletedTopics"),
};

const WITHIN = {
  nodes: lazy("./node.js", "node"),
  topics: topic,
  groups: group,
  schemas: lazy("./subjects.js", "subject"),
  queues: lazy("./queues.js", "queue"),
  mirrors: lazy("./mirrors.js", "mirror"),
  runbooks: lazy("./runbook.js", "runbook"),
};

const TITLES = {
  cluster: "Overview",
  topics: "Topics",
  groups: "Consumer groups",
  queues: "Queues",
  schemas: "Schemas",
  mirrors: "Mirrors",
  access: "Access",
  audit: "Audit log",
};

/** The navigation entry of each page that has none of its own. */
const PARENTS = { autopilot: "cluster", clients: "cluster", nodes: "cluster", runbooks: "cluster", reassignments: "topics", "deleted-topics": "topics" };

let settings;
let shown;

/** The pages that need Describe on the cluster. */
const OF_CLUSTER = ["cluster", "nodes", "autopilot", "clients", "mirrors", "access"];

/** Whether the user has that permission. Undefined until a node has responded. */
let seesCluster;

/** Whether what was said last is of the page that comes next. */
let staysSaid = false;

/** What a page works with, until another one takes its place. */
export class Page {
  title = "";
  content = () => [];
  trouble = "";
  ended = new AbortController();

  constructor(query) {
    this.query = query;
    this.signal = this.ended.signal;
    this.mayWrite = !settings.read_only;
  }

  get seesCluster() {
    return seesCluster !== false;
  }

  /** From now on this is the content. */
  show(title, content) {
    Object.assign(this, { title, content });
    this.draw();
  }

  draw() {
    if (this.signal.aborted) return;
    document.title = `${this.title} · Ottla`;
    const next = h(
      "main",
      { id: "main", tabindex: -1 },
      h("h1", {}, this.title),
      h("div", { role: "alert" }, this.trouble && h("p", { class: "bad" }, this.trouble)),
      h("div", {}, this.content()),
    );
    morph(document.getElementById("main"), next);
  }

  /** Does a task now, and again and again. One that fails is told, and what is known stays. */
  async repeat(pauseMs, task) {
    while (!this.signal.aborted) {
      if (!document.hidden) await this.attempt(task);
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }

  async attempt(task) {
    let trouble = "";
    try {
      await task();
    } catch (error) {
      trouble = this.failed(error);
    }
    if (trouble === this.trouble) return;
    this.trouble = trouble;
    this.draw();
  }

  failed(error) {
    if (error.name === "AbortError" || this.signal.aborted) return "";
    if (error.reason === "AUTHENTICATION_FAILED") logIn(error.message);
    // Not one of ours: the page itself is wrong.
    if (error.name !== "Error") console.error(error);
    return error.reason ? `${error.message} (${error.reason})` : error.message;
  }

  /** An action of a person, who hears and sees what became of it. */
  async act(task, done = "") {
    try {
      this.say((await task()) ?? done);
    } catch (error) {
      this.say(this.failed(error), "bad");
    }
    this.draw();
  }

  say(text, kind = "good") {
    const said = h("p", { class: kind }, text);
    document.getElementById("said").replaceChildren(...(text ? [said] : []));
    said.scrollIntoView({ block: "nearest" });
  }

  go(address) {
    staysSaid = true;
    if (location.hash === address) route();
    else location.hash = address;
  }
}

function frame(current) {
  const isListed = (name) => (name === "audit" ? settings.login : seesCluster !== false || !OF_CLUSTER.includes(name));
  const permitted = Object.entries(TITLES).filter(([name]) => isListed(name));
  const links = permitted.map(([name, title]) =>
    h("a", { href: `#/${name}`, "aria-current": name === current && "page" }, title),
  );
  const leave = () => {
    session.logOut();
    route();
  };
  const { user } = session;
  return [
    h("a", { href: "#/", class: "name" }, "Ottla"),
    h("nav", { "aria-label": "Console" }, links),
    h("span", { class: "of" }, `Cluster ${settings.cluster_id}, node ${settings.node_id}`),
    settings.read_only && h("span", { class: "tag" }, "read-only"),
    user && button(`Log out ${user.name}`, leave),
  ];
}

function logIn(why) {
  seesCluster = undefined;
  shown?.ended.abort();
  const page = (shown = new Page({}));
  const isOpen = location.protocol === "http:" && !["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const send = ({ user, password }) =>
    page.act(async () => {
      session.logIn(user, password);
      try {
        // Of no topic: it only shows who somebody is.
        await call("GetMetadata", { topics: [""] });
      } catch (error) {
        session.logOut();
        throw new Error(error.message);
      }
      route();
    });
  const withCertificate = () => {
    session.useCertificate();
    route();
  };
  const certificate = button("Use a client certificate", withCertificate);
  page.show("Log in", () => [
    why && h("p", {}, why),
    isOpen && h("p", { class: "warn" }, "This connection is not encrypted. The password is sent in plain text."),
    form(
      send,
      field("User", input("user", { required: true, autocomplete: "username" })),
      field("Password", input("password", { type: "password", autocomplete: "current-password" })),
      h("div", { class: "bar" }, h("button", { class: "main" }, "Log in"), certificate),
    ),
  ]);
}

async function route() {
  shown?.ended.abort();
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  const [name, ...rest] = path.split("/").map(decodeURIComponent);
  const page = (shown = new Page(Object.fromEntries(new URLSearchParams(query))));
  if (settings.login && session.user) {
    const denied = (error) => (error.reason === "ACCESS_DENIED" ? false : undefined);
    seesCluster ??= await call("GetClusterInfo", { local: true }).then(() => true, denied);
    if (page.signal.aborted) return;
  }
  const home = seesCluster === false ? "topics" : "cluster";
  const view = rest.length ? WITHIN[name] : PAGES[name || home];
  const header = h("header", {}, frame(PARENTS[name] ?? (name || home)));
  morph(document.querySelector("header"), header);
  if (settings.login && !session.user) return logIn();
  page.show(name === "nodes" && rest.length ? `Node ${rest[0]}` : rest[0] ?? TITLES[name] ?? "Ottla", () => []);
  document.getElementById("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  await page.attempt(async () => {
    if (!view) throw new Error("Page not found.");
    if (seesCluster === false && OF_CLUSTER.includes(name)) {
      throw new Error("This page needs the permission to describe the cluster.");
    }
    await (rest.length ? view(page, ...rest) : view(page, settings));
  });
}

const skip = () => document.getElementById("main").focus();
document.body.append(
  button("Skip to content", skip, { class: "skip" }),
  h("header"),
  h("div", { id: "said", role: "status" }),
  h("main", { id: "main", tabindex: -1 }),
);
addEventListener("sort", () => shown.draw());
addEventListener("hashchange", () => {
  if (!staysSaid) document.getElementById("said").replaceChildren();
  staysSaid = false;
  route();
});
settings = await (await fetch("settings")).json();
await route();
