"""The command protocol of ../README.md."""

import os
import select
import sys
from collections.abc import Callable

BOOTSTRAP, COMMAND, TOPIC = sys.argv[1:4]
ARGUMENT = "".join(sys.argv[4:])
LOGIN = os.environ.get("KAFKA_LOGIN", "").split()
RETENTION = "retention.ms"


def produce_lines(send: Callable[[list[bytes]], None], failure: type[Exception]) -> None:
    for line in sys.stdin.buffer:
        try:
            send(line.split())
            print("ok")
        except failure as error:
            print("error", repr(error))


def input_is_open() -> bool:
    """A consumer gets no input, so its pipe becomes readable only when it is closed."""
    return not select.select([sys.stdin], [], [], 0)[0]
