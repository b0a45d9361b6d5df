#!/usr/bin/env python3
"""Mirrors a real Kafka broker into Ottla, each part on new servers.

  records   both sides have the same records and group offsets, although both are killed
  streams   an exactly-once Kafka Streams application moves halfway through its input
  secured   each login mechanism, ACLs, error messages, and no leaked secret
  guide     the commands of docs/mirroring.md

Needs Java 17, Maven Central and PyPI. Builds `ottla` unless OTTLA names a binary.
"""

import argparse
import importlib
import pathlib
import shutil
import signal
import sys
import tempfile
import time
import traceback

from run_in_ci import ROOT, TARGET, binary

# The module of each part.
PARTS = {"records": "records", "streams": "word_count", "secured": "secured", "guide": "guide"}

# Seconds for the whole run.
LIMIT = 30 * 60


def passes(part, ottla):
    # These modules need the virtual environment.
    from mirroring.harness import Harness

    module = importlib.import_module(f"mirroring.{PARTS[part]}")
    print(part)
    started, directory = time.monotonic(), pathlib.Path(tempfile.mkdtemp(prefix="ottla-mirror-"))
    try:
        with Harness(ottla, directory) as harness:
            module.run(harness)
    except Exception:  # noqa: BLE001 (the other parts still run)
        print(traceback.format_exc(), end="")
        print(f" FAILED after {time.monotonic() - started:.0f} s; the logs are in {directory}")
        return False
    shutil.rmtree(directory)
    print(f"  passed in {time.monotonic() - started:.0f} s")
    return True


def main():
    sys.stdout.reconfigure(line_buffering=True)
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parts = parser.parse_args().parts or list(PARTS)
    if unknown := [part for part in parts if part not in PARTS]:
        parser.error(f"unknown parts: {', '.join(unknown)}")
    # Some commands run in another directory.
    ottla = binary()
    ottla = str(pathlib.Path(shutil.which(ottla) or ottla).resolve())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not done after {LIMIT} s"))
    signal.alarm(LIMIT)
    if failed := [part for part in parts if not passes(part, ottla)]:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    sys.path.append(str(ROOT / ".ci"))
    from bootstrap import enter_venv

    enter_venv(TARGET / "mirror", ["confluent-kafka==2.16.2"])
    main()
