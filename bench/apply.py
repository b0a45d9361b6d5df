#!/usr/bin/env python3
"""Times the first `ottla apply`, a run without changes, and `ottla export`, on three secured nodes.

Uses the binary that OTTLA names, or builds a release binary.
"""

import argparse
import json
import secrets
import tempfile
import time
import tomllib
from pathlib import Path
from statistics import median

from harness.cli import Cli
from harness.dev import DevCluster
from harness.tools import binary

TIMEOUT = 1800


def declare(folder: Path, topics: int, users: int, acls: int) -> Path:
    """Writes the passwords and the declaration file, and returns its path."""
    lines = []
    for topic in range(topics):
        lines += [f"[topics.topic-{topic}]", "partitions = 1", 'config."retention.ms" = "30d"']
    for user in range(users):
        (folder / f"{user}.password").write_text(secrets.token_urlsafe())
        lines += [f"[users.user-{user}]", f'password_file = "{user}.password"', "allow = ["]
        for acl in range(acls * user // users, acls * (user + 1) // users):
            lines.append(f'  {{ operations = "read", topic = "topic-{acl % topics}" }},')
        lines.append("]")
    path = folder / "cluster.toml"
    path.write_text("\n".join(lines))
    return path


def measure(name: str, rounds: int, cli: Cli, *arguments: object) -> list[str]:
    """Prints the duration of a command, and returns the output of each round."""
    seconds, outputs = [], []
    for _ in range(rounds):
        started = time.monotonic()
        outputs.append(cli(*arguments, timeout=TIMEOUT))
        seconds.append(time.monotonic() - started)
    spread = f" ({min(seconds):.2f} to {max(seconds):.2f})" if rounds > 1 else ""
    print(f"{name}: {median(seconds):.2f} s{spread}", flush=True)
    return outputs


def run(folder: Path, args: argparse.Namespace) -> None:
    apply = "apply", declare(folder, args.topics, args.users, args.acls), "--format=json"
    with DevCluster(folder / "nodes", "--secure", binary=binary(release=True)) as cluster:
        print(f"{args.topics} topics, {args.users} users, {args.acls} ACLs", flush=True)
        measure("first apply", 1, cluster.cli, *apply)
        cluster.cli.wait_healthy()
        for plan in measure("apply without changes", args.rounds, cluster.cli, *apply):
            assert json.loads(plan)["changes"] == [], plan
        for export in measure("export", args.rounds, cluster.cli, "export"):
            assert len(tomllib.loads(export)["topics"]) == args.topics
        assert len(cluster.cli.json("acl", "list")["acls"]) == args.acls


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--topics", type=int, default=1_000, help="with one partition each")
    parser.add_argument("--users", type=int, default=100, help="with a password each")
    parser.add_argument("--acls", type=int, default=10_000, help="divided among the users")
    parser.add_argument("--rounds", type=int, default=7, help="measurements after the first apply")
    args = parser.parse_args()
    if min(vars(args).values()) < 1 or args.acls > args.topics * args.users:
        parser.error("all numbers must be positive, with at most one ACL per user and topic")
    with tempfile.TemporaryDirectory(prefix="ottla-apply-") as folder:
        run(Path(folder), args)


if __name__ == "__main__":
    main()
