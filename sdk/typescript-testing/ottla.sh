#!/bin/sh
# The `ottla` command of the package. Unlike Node 20, a shell can replace itself with the binary,
# which then gets each signal exactly once.
binary=$(node -e '
try {
  console.log(require(path.join(fs.realpathSync(process.argv[1]), "../dist/binary.js")).findBinary());
} catch (error) {
  console.error("ottla: " + error.message);
  process.exitCode = 1;
}' "$0" </dev/null) || exit
exec "$binary" "$@"
