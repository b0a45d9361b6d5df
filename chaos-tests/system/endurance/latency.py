"""Compares latencies of two periods on a machine whose speed varies.

A virtual CPU runs at half speed while another guest uses its core, and the p99 of a busy cluster
then rises several times over. A fixed task serves as the control. Its CPU time excludes waiting for
a CPU, so a cluster that needs more CPU time as it ages cannot hide behind it.
"""

import statistics
import time
import zlib
from math import log
from random import Random
from typing import NamedTuple

CONTROL_INPUT = Random(0).randbytes(16 * 1024)


class Window(NamedTuple):
    control_ms: float
    p99_ms: float


def time_control_task():
    start = time.thread_time()
    zlib.compress(CONTROL_INPUT)
    return (time.thread_time() - start) * 1e3


def mean(windows):
    return Window(*map(statistics.geometric_mean, zip(*windows, strict=True)))


def p99_at_speed_of(reference, windows):
    """The mean p99 of `windows`, had the machine been as fast as during `reference`."""
    # Only the variation within each period shows the machine's effect apart from that of age.
    deviations = [
        (log(it.control_ms / center.control_ms), log(it.p99_ms / center.p99_ms))
        for period, center in ((reference, mean(reference)), (windows, mean(windows)))
        for it in period
    ]
    exponent = max(0, statistics.linear_regression(*zip(*deviations, strict=True)).slope)
    slowdown = mean(windows).control_ms / mean(reference).control_ms
    return mean(windows).p99_ms / slowdown**exponent
