"""Summarizes alternating runs of several systems."""

import statistics
from pathlib import Path

from matplotlib.figure import Figure

# The figures of each round, by system.
Runs = dict[str, list[dict[str, float]]]


def summary(rounds: list[dict[str, float]]) -> dict[str, object]:
    """The median of each figure, and its range."""
    series = {key: sorted(float(f"{run[key]:.3g}") for run in rounds) for key in rounds[0]}
    ranges = {key: [values[0], values[-1]] for key, values in series.items()}
    return {key: statistics.median(values) for key, values in series.items()} | {"ranges": ranges}


def ratios(runs: Runs) -> Runs:
    """Divides figures of the same round, because a machine's speed drifts between rounds."""
    return {
        f"{system}/{peer}": [
            {key: ours[key] / value for key, value in theirs.items() if value}
            for ours, theirs in zip(runs[system], runs[peer], strict=True)
        ]
        for system in runs
        for peer in runs
        if system.startswith("ottla") and peer.startswith(("kafka", "baseline"))
    }


def plot_curve(points: list[Runs], path: Path) -> None:
    figure = Figure(figsize=(9, 3.8), layout="constrained")
    for axes, percentile in zip(figure.subplots(1, 2, sharey=True), ("p50", "p99"), strict=True):
        for system in points[0]:
            rates, latencies = (
                [[run[key] for run in point[system]] for point in points]
                for key in ("records_per_second", f"{percentile}_ms")
            )
            x = [statistics.median(it) / 1e3 for it in rates]
            y = [statistics.median(it) for it in latencies]
            below = [median - min(it) for median, it in zip(y, latencies, strict=True)]
            above = [max(it) - median for median, it in zip(y, latencies, strict=True)]
            axes.errorbar(x, y, [below, above], marker="o", capsize=3, label=system.capitalize())
        axes.set(title=percentile, xlabel="thousands of records per second", yscale="log")
        axes.yaxis.set_major_formatter("{x:,g}")
        axes.grid(alpha=0.3)
    figure.axes[0].set_ylabel("end-to-end latency (ms)")
    figure.axes[0].legend()
    figure.savefig(path)
