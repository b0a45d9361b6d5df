// Users, what they may do, and how much.

import { call, requestId } from "./call.js";
import { enums } from "./schema.js";
import { count, number, plain } from "./text.js";
import { List, button, confirmed, field, form, h, input, select, table } from "./ui.js";

const ITERATIONS = 8192;

const MECHANISMS = [
  ["SHA_256", "SHA-256", 256],
  ["SHA_512", "SHA-512", 512],
];

const QUOTAS = ["producer_byte_rate", "consumer_byte_rate", "request_rate"];

const word = (value) => value.toLowerCase().replaceAll("_", " ");

const choices = (name) =>
  enums[name]
    .split(" ")
    .map((one) => one.split("=")[0])
    .filter((one) => one !== "UNSPECIFIED")
    .map((one) => [one, word(one)]);

/** What is sent of a password. Browsers do the sums only where nobody can read along. */
async function salted(password) {
  if (!crypto.subtle) {
    throw new Error("passwords can be set by HTTPS or from the node's own host only");
  }
  const typed = new TextEncoder().encode(password);
  const key = await crypto.subtle.importKey("raw", typed, "PBKDF2", false, ["deriveBits"]);
  const all = MECHANISMS.map(async ([mechanism, hash, bits]) => {
    const salt = requestId();
    const how = { name: "PBKDF2", hash, salt, iterations: ITERATIONS };
    const result = new Uint8Array(await crypto.subtle.deriveBits(how, key, bits));
    return { mechanism, iterations: ITERATIONS, salt, salted_password: result };
  });
  return Promise.all(all);
}

export async function access(page, settings) {
  let users = [];
  let acls = [];
  let quotas = [];
  let answer = "";
  const list = new List("ACLs", () => page.draw());

  const load = async () => {
    const [all, rules, config] = await Promise.all([
      call("ListUsers"),
      call("ListAcls"),
      call("DescribeConfig"),
    ]);
    [users, acls] = [all.users, rules.acls];
    quotas = parse(config.options.find((one) => one.name === "client_quotas")?.value ?? "");
    page.draw();
  };
  const change = (task) =>
    page.act(async () => {
      const done = await task();
      await load();
      return done;
    });

  const alter = (values, form) =>
    change(async () => {
      const superuser = { yes: true, no: false }[values.superuser];
      const request = { name: values.name, superuser, request_id: requestId() };
      if (values.password) request.passwords = await salted(values.password);
      await call("AlterUser", request);
      form.reset();
      return `User ${values.name} is saved.`;
    });
  const remove = (name) => async () => {
    if (!(await confirmed(`User ${name} is deleted. Its ACLs stay.`, "Delete the user"))) return;
    await change(async () => {
      await call("DeleteUser", { name, request_id: requestId() });
      return `User ${name} is deleted.`;
    });
  };
  const userColumns = [
    { title: "User", cell: (one) => one.name },
    { title: "May do everything", cell: (one) => (one.superuser ? "yes" : "no") },
    page.mayWrite && {
      title: "Change",
      cell: ({ name }) => button("Delete…", remove(name), { "aria-label": `Delete ${name}` }),
    },
  ];

  const allow = (values) =>
    change(async () => {
      const { added } = await call("AlterAcls", { add: [values], request_id: requestId() });
      return added ? "The ACL is added." : "It was there already.";
    });
  const revoke = (acl) => () =>
    change(async () => {
      await call("AlterAcls", { remove: [acl], request_id: requestId() });
      return "The ACL is removed.";
    });
  const check = (values) =>
    page.act(async () => {
      const { allowed, because } = await call("CheckAccess", values);
      answer = `${allowed ? "Yes" : "No"}: ${because}`;
    });
  const resource = (one) =>
    `${word(one.kind)} ${one.name}${one.pattern === "PREFIXED" ? "*" : ""}`;
  const aclColumns = [
    { title: "User", cell: (one) => one.user },
    { title: "May", cell: (one) => (one.permission === "DENY" ? h("b", {}, "not") : "") },
    { title: "Do", cell: (one) => word(one.operation) },
    { title: "With", cell: resource },
    { title: "From", wide: true, cell: (one) => one.host || "*" },
    page.mayWrite && { title: "Change", cell: (one) => button("Remove", revoke(one)) },
  ];
  const about = () => [
    field("User", input("user", { required: true })),
    field("Operation", select("operation", choices("AclOperation"))),
    field("Kind", select("kind", choices("ResourceKind"))),
    field("Name", input("name", { required: true })),
  ];

  const limit = (values) =>
    change(async () => {
      const others = quotas.filter((one) => one.id !== values.id);
      const set = QUOTAS.filter((name) => Number(plain("quota.bytes", values[name] || "0")) > 0);
      const rates = Object.fromEntries(set.map((name) => [name, plain("quota.bytes", values[name])]));
      const all = set.length ? [...others, { id: values.id, ...rates }] : others;
      const text = all.flatMap(({ id, ...rates }) =>
        Object.entries(rates).map(([name, rate]) => `${id}:${name}=${rate}`),
      );
      const request = text.length ? { set: { client_quotas: text.join(",") } } : { unset: ["client_quotas"] };
      await call("AlterConfig", { ...request, request_id: requestId() });
      return `The quota of ${values.id} is set.`;
    });
  const rate = (name) => (one) => (one[name] ? number(Number(one[name])) : "no limit");
  const quotaColumns = [
    { title: "Client id", cell: (one) => (one.id === "*" ? "all others" : one.id) },
    { title: "Writes, bytes/s", number: true, cell: rate(QUOTAS[0]) },
    { title: "Reads, bytes/s", number: true, cell: rate(QUOTAS[1]) },
    { title: "Requests/s", number: true, cell: rate(QUOTAS[2]) },
  ];

  page.show("Access", () => {
    const [shown, controls] = list.part(acls, (one) => `${one.user} ${resource(one)} ${one.operation}`);
    const off = !settings.login && "Access control is off: this can be prepared, and holds once it is on.";
    return [
      off && h("p", { class: "warn" }, off),
      table("Users", userColumns.filter(Boolean), users, { key: (one) => one.name }),
      page.mayWrite &&
        section(
          "Create or change a user",
          form(
            alter,
            field("Name", input("name", { required: true })),
            field("Password", input("password", { type: "password", autocomplete: "new-password" }), "Empty: as it was"),
            field("May do everything", select("superuser", [["", "As it was"], "yes", "no"])),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Save")),
          ),
        ),
      h("h2", {}, "ACLs"),
      controls,
      table("ACLs", aclColumns.filter(Boolean), shown),
      page.mayWrite &&
        section(
          "Add an ACL",
          form(
            allow,
            about(),
            field("Pattern", select("pattern", choices("AclPattern"))),
            field("Permission", select("permission", choices("AclPermission"), "ALLOW")),
            field("Host", input("host"), "Empty: any"),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Add it")),
          ),
        ),
      section(
        "Check what a user may do",
        form(check, about(), h("div", { class: "bar" }, h("button", {}, "Check")), h("p", { role: "status" }, answer)),
      ),
      h("h2", {}, "Quotas"),
      h("p", {}, "For each client id, on each node."),
      table("Quotas", quotaColumns, quotas, { key: (one) => one.id, empty: "There is no limit." }),
      page.mayWrite &&
        section(
          "Set a quota",
          form(
            limit,
            field("Client id", input("id", { required: true }), "* is each one without a quota of its own; user:NAME is a user"),
            field("Writes, bytes/s", input(QUOTAS[0]), "Such as 10MB; empty: no limit"),
            field("Reads, bytes/s", input(QUOTAS[1])),
            field("Requests/s", input(QUOTAS[2])),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Set it")),
          ),
        ),
    ];
  });
  await load();
}

const section = (title, content) => h("details", {}, h("summary", {}, title), content);

/** `client_quotas` by client id. */
function parse(text) {
  const all = new Map();
  for (const [, id, name, rate] of text.matchAll(/([^,]+):(\w+)=(\d+)/g)) {
    all.set(id, { ...(all.get(id) ?? { id }), [name]: rate });
  }
  return [...all.values()];
}
