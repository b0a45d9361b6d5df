"""Samples the nodes' resources, compares two periods, and plots the run."""

import json
import os
import statistics
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

from matplotlib.figure import Figure

from .faults import SURVIVORS

SAMPLE_SECONDS = 10
P99 = "p99 of writes (ms)"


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


class Report:
    def __init__(self, site, latencies):
        self.site, self.latencies, self.started = site, latencies, time.monotonic()
        # Times and values, by figure and node.
        self.series = defaultdict(lambda: defaultdict(list))
        # Shows whether the machine, rather than the cluster, became slower.
        self.cpu, self.ticks = defaultdict(list), cpu_ticks()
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

    def figures(self, periods):
        """Each period has the same weight, because their lengths differ from third to third."""

        def mean(by_node, nodes):
            points = [point for node in nodes for point in by_node[node]]
            return statistics.mean(statistics.mean(within(points, [it])) for it in periods)

        figures = {P99: statistics.median(p99(within(self.latencies, [it])) for it in periods)}
        for figure, by_node in self.series.items():
            figures[f"{figure}, all nodes"] = mean(by_node, by_node)
            figures[f"{figure}, nodes without a restart"] = mean(by_node, SURVIVORS)
        return figures

    def comparison(self):
        """Each figure in the second and the last third. Empty if the run ended before that."""
        if not self.quiet[2]:
            return {}
        second, last = map(self.figures, self.quiet[1:])
        return {figure: (second[figure], last[figure]) for figure in second}

    def write(self, directory):
        directory.mkdir(parents=True, exist_ok=True)
        lines = ["| figure | second third | last third | change |", "|---|---|---|---|"]
        for figure, (second, last) in self.comparison().items():
            lines.append(f"| {figure} | {second:.1f} | {last:.1f} | {last / second - 1:+.0%} |")
        text = "\n".join(["# Endurance run\n", *lines, "\n![The figures over time](plot.png)\n"])
        (directory / "report.md").write_text(text)
        samples = {"series": self.series, "faults": self.faults, "quiet": self.quiet}
        samples |= {"cpu": self.cpu, "latencies": self.latencies[:]}
        (directory / "samples.json").write_text(json.dumps(samples))
        self.plot().savefig(directory / "plot.png")
        print(text, f"The report is in {directory}", sep="\n")

    def plot(self):
        def minute(at):
            return (at - self.started) / 60

        windows = defaultdict(list)
        for at, seconds in self.latencies[:]:
            windows[at - at % SAMPLE_SECONDS].append(seconds)
        latency = sorted((at, p99(it)) for at, it in windows.items() if at >= self.started)
        series = {**self.series, P99: {0: latency}, "CPU of the machine (%)": self.cpu}
        figure = Figure(figsize=(11, 13), layout="constrained")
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
