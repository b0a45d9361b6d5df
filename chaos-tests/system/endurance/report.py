"""Samples the nodes' resources, compares two periods, and plots the run."""

import json
import os
import statistics
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

from matplotlib.figure import Figure

from . import latency
from .faults import SURVIVORS

SAMPLE_SECONDS, CONTROL_SECONDS = 10, 0.1
P99, CONTROL = "p99 of writes (ms)", "control task (ms)"


def megabytes(directory):
    blocks = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.stat(f"{folder}/{name}").st_blocks
    return blocks * 512 / 1e6


def sample(node):
    process, disk = Path(f"/proc/{node.process.pid}"), os.statvfs(node.data)
    pages = int((process / "statm").read_text().split()[1])
    return {
        "memory (MB)": pages * os.sysconf("SC_PAGE_SIZE") / 1e6,
        "descriptors": len(os.listdir(process / "fd")),
        "disk use (MB)": (disk.f_blocks - disk.f_bfree) * disk.f_frsize / 1e6,
        "metadata (MB)": megabytes(node.data / "metadata"),
    }


def cpu_ticks():
    user, nice, system, idle, iowait, irq, softirq, steal = map(
        int, Path("/proc/stat").read_text().split()[1:9]
    )
    used = user + nice + system + irq + softirq
    return Counter({"used": used, "stolen": steal, "idle": idle + iowait})


def p99(seconds):
    return sorted(seconds)[len(seconds) * 99 // 100] * 1e3


def within(points, periods):
    return [value for at, value in points if any(start <= at < end for start, end in periods)]


def by_window(points, summarize):
    windows = defaultdict(list)
    for at, value in points[:]:
        windows[at - at % SAMPLE_SECONDS].append(value)
    return {at: summarize(values) for at, values in sorted(windows.items())}


class Report:
    def __init__(self, site, latencies):
        self.site, self.latencies, self.started = site, latencies, time.monotonic()
        # Times and values, by figure and node.
        self.series = defaultdict(lambda: defaultdict(list))
        # These show whether the machine, rather than the cluster, became slower.
        self.controls, self.cpu, self.ticks = [], defaultdict(list), cpu_ticks()
        # The name, start and end of each fault with its recovery.
        self.faults = []
        # The periods between faults, in each third of the run.
        self.quiet = ([], [], [])

    def sample(self):
        before, self.ticks = self.ticks, cpu_ticks()
        ticks = self.ticks - before
        for state in "used", "stolen":
            self.cpu[state].append((time.monotonic(), 100 * ticks[state] / ticks.total()))
        for node in self.site.running():
            with suppress(FileNotFoundError, ProcessLookupError):
                for figure, value in sample(node).items():
                    self.series[figure][node.id].append((time.monotonic(), value))

    def sample_control(self):
        self.controls.append((time.monotonic(), latency.time_control_task()))

    def windows(self, periods):
        controls, p99s = by_window(self.controls, statistics.mean), by_window(self.latencies, p99)
        points = [(at, latency.Window(controls[at], p99s[at])) for at in controls.keys() & p99s]
        return within(points, [(start, end - SAMPLE_SECONDS) for start, end in periods])

    def figures(self, periods):
        """Each period has the same weight, because their lengths differ from third to third."""

        def mean(by_node, nodes):
            points = [point for node in nodes for point in by_node[node]]
            return statistics.mean(statistics.mean(within(points, [it])) for it in periods)

        figures = {}
        for figure, by_node in self.series.items():
            figures[f"{figure}, all nodes"] = mean(by_node, by_node)
            figures[f"{figure}, nodes without a restart"] = mean(by_node, SURVIVORS)
        return figures

    def comparison(self):
        """The figures that must not grow, in the second and the last third."""
        second, last = map(self.windows, self.quiet[1:])
        p99s = latency.mean(second).p99_ms, latency.p99_at_speed_of(second, last)
        second, last = map(self.figures, self.quiet[1:])
        resources = {figure: (second[figure], last[figure]) for figure in second}
        return resources | {f"{P99}, at equal speed of the machine": p99s}

    def rows(self):
        if not self.quiet[2]:
            return {}
        controls, p99s = zip(
            *(latency.mean(self.windows(it)) for it in self.quiet[1:]), strict=True
        )
        return self.comparison() | {f"{P99}, as measured": p99s, CONTROL: controls}

    def write(self, directory):
        directory.mkdir(parents=True, exist_ok=True)
        lines = ["| figure | second third | last third | change |", "|---|---|---|---|"]
        for figure, (second, last) in self.rows().items():
            lines.append(f"| {figure} | {second:.2f} | {last:.2f} | {last / second - 1:+.0%} |")
        text = "\n".join(["# Endurance run\n", *lines, "\n![The figures over time](plot.png)\n"])
        (directory / "report.md").write_text(text)
        samples = {"series": self.series, "faults": self.faults, "quiet": self.quiet}
        samples |= {"cpu": self.cpu, "controls": self.controls[:], "latencies": self.latencies[:]}
        (directory / "samples.json").write_text(json.dumps(samples))
        self.plot().savefig(directory / "plot.png")
        print(text, f"The report is in {directory}", sep="\n")

    def plot(self):
        def minute(at):
            return (at - self.started) / 60

        series = self.series | {
            P99: {0: [it for it in by_window(self.latencies, p99).items() if it[0] > self.started]},
            CONTROL: {0: by_window(self.controls, statistics.mean).items()},
            "CPU of the machine (%)": self.cpu,
        }
        figure = Figure(figsize=(11, 15), layout="constrained")
        rows = figure.subplots(len(series), sharex=True, squeeze=False)[:, 0]
        for axes, (name, lines) in zip(rows, series.items(), strict=True):
            for label, points in lines.items():
                times, values = [minute(at) for at, _ in points], [it for _, it in points]
                axes.plot(times, values, linewidth=1, label=label)
            for _, start, end in self.faults:
                axes.axvspan(minute(start), minute(end), color="0.9")
            axes.set(ylabel=name, **{"yscale": "log"} if name == P99 else {"ylim": (0, None)})
        starts, names = [minute(it[1]) for it in self.faults], [it[0] for it in self.faults]
        rows[0].secondary_xaxis("top").set_xticks(starts, names, rotation=40, ha="left")
        rows[0].legend(title="node", loc="upper left", bbox_to_anchor=(1, 1))
        rows[-1].legend(loc="upper left", bbox_to_anchor=(1, 1))
        rows[-1].set_xlabel("minutes; faults and their recovery are shaded")
        return figure
