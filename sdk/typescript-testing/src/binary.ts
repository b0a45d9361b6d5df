import { existsSync } from "node:fs";
import { join } from "node:path";
import { ClusterError } from "./fixture.js";

/** Finds `ottla`. A release has a package per platform, and `npm pack` in a checkout bundles it. */
export function findBinary(): string {
  const platform = `${process.platform}-${process.arch}`;
  const bundled = join(__dirname, `../bin/${platform}/ottla`);
  if (existsSync(bundled)) return bundled;
  try {
    return require.resolve(`ottla-testing-${platform}/ottla`);
  } catch {
    throw new ClusterError(
      `the optional package ottla-testing-${platform} is not installed. ` +
        "There are binaries for Linux with glibc on x64 and arm64, and for macOS on arm64",
    );
  }
}
