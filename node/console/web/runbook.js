// A section of the runbooks.

import { h } from "./ui.js";

/** Code, strong text and links within a line. Links lead to other documents: only their text stays. */
function inline(text) {
  const parts = text.split(/(`[^`]+`|\*\*[^*]+\*\*|\[[^\]]+\]\([^)]+\))/);
  return parts.map((part) => {
    if (part.startsWith("`")) return h("code", {}, part.slice(1, -1));
    if (part.startsWith("**")) return h("strong", {}, part.slice(2, -2));
    return part.replace(/^\[([^\]]+)\]\([^)]+\)$/s, "$1");
  });
}

function block(text) {
  const code = text.match(/^```\w*\n(.*)\n```$/s);
  return code ? h("pre", { tabindex: 0 }, code[1]) : h("p", {}, inline(text.replaceAll("\n", " ")));
}

export async function runbook(page, name) {
  const response = await fetch("runbooks.md", { signal: page.signal });
  const sections = (await response.text()).split(/^## /m).slice(1);
  const found = sections.find((section) => section.startsWith(`${name}\n`));
  if (!found) throw new Error(`Runbook ${name} not found.`);
  const blocks = found.slice(name.length).trim().split(/\n\n+/);
  page.show(name, () => blocks.map(block));
}
