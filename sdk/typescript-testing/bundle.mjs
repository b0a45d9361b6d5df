// Puts the `ottla` binary into the package: the one that OTTLA names, or a new release build.

import { execFileSync } from "node:child_process";
import { accessSync, constants, copyFileSync, mkdirSync } from "node:fs";
import { isAbsolute } from "node:path";

/** @returns {string} */
function build() {
  const flags = [
    "--release",
    "--locked",
    "--bin=ottla",
    "--message-format=json-render-diagnostics",
  ];
  const messages = execFileSync("cargo", ["build", ...flags], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"],
    maxBuffer: 64 * 1024 * 1024,
  });
  return messages
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line).executable)
    .find(Boolean);
}

const binary = process.env.OTTLA || build();
if (!isAbsolute(binary)) throw new Error(`OTTLA must be an absolute path, not ${binary}`);
accessSync(binary, constants.X_OK);
const directory = `bin/${process.platform}-${process.arch}`;
mkdirSync(directory, { recursive: true });
copyFileSync(binary, `${directory}/ottla`);
