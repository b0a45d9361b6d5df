"""The `ottla` command of the wheel."""

import os
import sys
from pathlib import Path

BINARY = Path(__file__).with_name("ottla")


def main() -> None:
    # Replaces this process, so that the command gets the signals.
    os.execv(BINARY, ["ottla", *sys.argv[1:]])
