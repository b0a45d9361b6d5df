// Users, what they may do, and how much.

import { call, requestId } from "./call.js";
import { UNITS, parseInteger, withUnit } from "./parse.js";
import { enums } from "./schema.js";
import { number } from "./text.js";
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
    throw new Error("Setting a password requires HTTPS or a connection to localhost.");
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
  let users = null;
  let acls = [];
  let quotas = [];
  let answer = "";
  const list = new List("ACLs", () => page.draw());

  const load = async () => {
    const [all, rules, config] = await Promise.all([
      call("ListUsers"),
      call("ListAcls"),
      // Quotas need a permission of their own.
      call("DescribeConfig").catch((error) => (error.reason === "ACCESS_DENIED" ? null : Promise.reject(error))),
    ]);
    [users, acls] = [all.users, rules.acls];
    quotas = config && parse(quotaEntries(config));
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
      return `Saved user ${values.name}.`;
    });
  const remove = (name) => async () => {
    if (!(await confirmed(`Delete user ${name}, and the ACLs that allow it something?`, "Delete user"))) return;
    await change(async () => {
      await call("DeleteUser", { name, request_id: requestId() });
      return `Deleted user ${name}.`;
    });
  };
  const userColumns = [
    { title: "User", cell: (one) => one.name },
    { title: "Superuser", cell: (one) => (one.superuser ? "yes" : "no") },
    page.mayWrite && {
      title: "Actions",
      sortKey: false,
      cell: ({ name }) => button("Delete…", remove(name), { "aria-label": `Delete ${name}` }),
    },
  ];

  const allow = (values) =>
    change(async () => {
      const { added } = await call("AlterAcls", { add: [values], request_id: requestId() });
      return added ? "Added the ACL." : "The ACL already exists.";
    });
  const revoke = (acl) => async () => {
    const rule = `${word(acl.permission)} ${acl.user} to ${word(acl.operation)} ${resource(acl)}`;
    if (!(await confirmed(`Remove the ACL "${rule}"?`, "Remove ACL"))) return;
    await change(async () => {
      const { removed } = await call("AlterAcls", { remove: [acl], request_id: requestId() });
      return removed ? "Removed the ACL." : "The ACL no longer exists.";
    });
  };
  const check = (values) =>
    page.act(async () => {
      const { allowed, because } = await call("CheckAccess", values);
      answer = `${allowed ? "Allowed" : "Denied"}: ${because}`;
    });
  const resource = (one) =>
    `${word(one.kind)} ${one.name}${one.pattern === "PREFIXED" ? " (prefix)" : ""}`;
  const aclColumns = [
    { title: "User", cell: (one) => one.user },
    { title: "Permission", cell: (one) => (one.permission === "DENY" ? h("b", {}, "deny") : "allow") },
    { title: "Operation", cell: (one) => word(one.operation) },
    { title: "Resource", cell: resource },
    { title: "Host", wide: true, cell: (one) => one.host || "*" },
    page.mayWrite && { title: "Actions", sortKey: false, cell: (one) => button("Remove…", revoke(one)) },
  ];
  const about = (id) => [
    field("User", input("user", { id: `${id}-user`, required: true })),
    field("Operation", select("operation", choices("AclOperation"), "", { id: `${id}-operation` })),
    field("Resource type", select("kind", choices("ResourceKind"), "", { id: `${id}-kind` })),
    field("Resource name", input("name", { id: `${id}-name`, required: true })),
  ];

  const limit = (values) =>
    change(async () => {
      const id = values.id.trim();
      if (!id || id.includes(",")) throw new Error(`Invalid client ID "${values.id}": it must not be blank or contain a comma.`);
      const rates = QUOTAS.filter((name) => values[name].trim()).map((name) => {
        const rate = (name !== "request_rate" && withUnit(values[name], UNITS.bytes)) || parseInteger(values[name], "rate");
        return `${id}:${name}=${rate}`;
      });
      // Other clients' entries are kept verbatim, including those added since the page loaded.
      const others = quotaEntries(await call("DescribeConfig")).filter((entry) => entry.match(QUOTA)?.[1] !== id);
      const text = [...others, ...rates];
      const request = text.length ? { set: { client_quotas: text.join(",") } } : { unset: ["client_quotas"] };
      await call("AlterConfig", { ...request, request_id: requestId() });
      return `${rates.length ? "Saved" : "Removed"} the quota for ${id}.`;
    });
  const rate = (name) => (one) => {
    const value = one[name] ?? quotas.find(({ id }) => id === "*")?.[name] ?? "0";
    return value === "0" ? "unlimited" : /^\d+$/.test(value) ? number(Number(value)) : value;
  };
  const quotaColumns = [
    { title: "Client ID", cell: (one) => (one.id === "*" ? "* (default)" : one.id) },
    { title: "Produce (bytes/s)", number: true, cell: rate(QUOTAS[0]) },
    { title: "Consume (bytes/s)", number: true, cell: rate(QUOTAS[1]) },
    { title: "Requests/s", number: true, cell: rate(QUOTAS[2]) },
  ];

  page.show("Access", () => {
    if (!users) return [];
    const [shown, controls] = list.part(acls, (one) => `${one.user} ${resource(one)} ${one.operation}`, aclColumns.filter(Boolean));
    const off = !settings.login && "Access control is disabled. Users and ACLs take effect once it is enabled.";
    return [
      off && h("p", { class: "warn" }, off),
      table("Users", userColumns.filter(Boolean), users, { key: (one) => one.name }),
      page.mayWrite &&
        section(
          "Create or update a user",
          form(
            alter,
            field("Name", input("name", { required: true })),
            field("Password", input("password", { type: "password", autocomplete: "new-password" }), "Leave empty to keep the current password"),
            field("Superuser", select("superuser", [["", "Unchanged"], "yes", "no"])),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Save user")),
          ),
        ),
      h("h2", {}, "ACLs"),
      controls,
      table("ACLs", aclColumns.filter(Boolean), shown, { empty: "No ACLs found." }),
      page.mayWrite &&
        section(
          "Add an ACL",
          form(
            allow,
            about("acl"),
            field("Pattern", select("pattern", choices("AclPattern"))),
            field("Permission", select("permission", choices("AclPermission"), "ALLOW")),
            field("Host", input("host"), "Leave empty for any host"),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Add ACL")),
          ),
        ),
      section(
        "Check a user's access",
        form(check, about("check"), h("div", { class: "bar" }, h("button", {}, "Check")), h("p", { role: "status" }, answer)),
      ),
      h("h2", {}, "Quotas"),
      h("p", {}, "Each node enforces quotas separately, per client ID."),
      quotas
        ? table("Quotas", quotaColumns, quotas, { key: (one) => one.id, empty: "No quotas are set." })
        : h("p", {}, "Quotas are hidden: they need the permission to describe the cluster's configuration."),
      page.mayWrite &&
        section(
          "Set a quota",
          form(
            limit,
            field("Client ID", input("id", { required: true }), "Use * for the default quota, or user:NAME for a user. Saving replaces all three rates."),
            field("Produce (bytes/s)", input(QUOTAS[0]), "For example 10MB. Empty uses the default quota; 0 is unlimited."),
            field("Consume (bytes/s)", input(QUOTAS[1])),
            field("Requests/s", input(QUOTAS[2])),
            h("div", { class: "bar" }, h("button", { class: "main" }, "Save quota")),
          ),
        ),
    ];
  });
  await load();
}

const section = (title, content) => h("details", {}, h("summary", {}, title), content);

const QUOTA = /^(.+?)\s*:\s*(\w+)\s*=\s*([^:=]+)$/;

function quotaEntries(config) {
  const text = config.options.find((one) => one.name === "client_quotas")?.value ?? "";
  return text.split(",").map((entry) => entry.trim()).filter(Boolean);
}

/** `client_quotas` by client id. */
function parse(entries) {
  const all = new Map();
  for (const [, id, name, rate] of entries.map((entry) => entry.match(QUOTA)).filter(Boolean)) {
    all.set(id, { ...(all.get(id) ?? { id }), [name]: rate });
  }
  return [...all.values()];
}
