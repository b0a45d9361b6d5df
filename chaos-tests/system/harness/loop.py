"""Background load."""

import concurrent.futures
import threading
from collections.abc import Callable


class Loop:
    """Repeats a step in a thread of its own, until it is stopped or the step raises."""

    def __init__(self, step: Callable[[], object], interval: float = 0) -> None:
        self.stopped = threading.Event()

        def repeat() -> None:
            while not self.stopped.wait(interval):
                step()

        self.future = concurrent.futures.ThreadPoolExecutor(1).submit(repeat)

    def check(self) -> None:
        if self.future.done():
            self.future.result()

    def stop(self) -> None:
        self.stopped.set()
        self.future.result()
