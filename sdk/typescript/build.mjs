// Builds the ES module, and a CommonJS copy for loaders that cannot require it, such as Jest's.

import { execSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";

/** @param {string} command */
function run(command) {
  execSync(command, { stdio: "inherit" });
}

const { version } = JSON.parse(readFileSync("package.json", "utf8"));
rmSync("dist", { recursive: true, force: true });
run("buf generate");
writeFileSync("src/generated/version.ts", `export const VERSION = "${version}";\n`);
run("tsc");
run("tsc --module commonjs --verbatimModuleSyntax false --noCheck --outDir dist/commonjs");
writeFileSync("dist/commonjs/package.json", '{ "type": "commonjs" }\n');
