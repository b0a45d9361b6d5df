#!/usr/bin/env python3
"""Compares Ottla's filters with RabbitMQ's exchanges and with moto's SNS filter policies.

Installs its Python packages from PyPI and RabbitMQ from conda-forge (needs micromamba) into the
target directory on first use. Builds `ottla` unless OTTLA names a binary.
"""

import argparse
import contextlib
import random
import signal
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="default: random")
    parser.add_argument("--only", choices=["rabbitmq", "moto"])
    args = parser.parse_args()
    print(f"seed {args.seed}", flush=True)
    # Unwinds the stack, which stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with contextlib.ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        from generate import generate

        generate(directory / "generated")
        sys.path.append(str(directory / "generated"))
        import exchanges
        import policies
        from subject import Ottla

        dev = Dev(binary(), directory / "ottla", nodes=1)
        cleanup.callback(dev.stop)
        ottla = Ottla(dev.bootstrap)
        tallies = []
        if args.only != "rabbitmq":
            tallies += policies.compare(ottla, random.Random(args.seed))
        if args.only != "moto":
            tallies += exchanges.compare(ottla, random.Random(args.seed), directory / "rabbitmq")
    # A list, so that every tally is printed.
    passed = [tally.report() for tally in tallies]
    if not all(passed):
        sys.exit(f"failed; repeat with --seed {args.seed}")


if __name__ == "__main__":
    sys.path += [str(ROOT / ".ci"), str(ROOT / "examples" / "python")]
    from bootstrap import enter_venv
    from checks.processes import TARGET, Dev, binary

    enter_venv(TARGET / "filter-oracles-venv", HERE / "requirements.txt")
    main()
