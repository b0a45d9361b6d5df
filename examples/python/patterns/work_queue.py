"""Workers share slow tasks. If a worker dies, another one gets its task.

ottla apply patterns/cluster.toml
python patterns/work_queue.py work              # in two terminals
python patterns/work_queue.py send 5 1 1 1      # the seconds that each task takes
"""

import sys
import time

import ottla


def work(job: ottla.Job) -> None:
    try:
        print(f"started {job.text()}, delivery {job.deliveries}", flush=True)
        time.sleep(float(job.text()))
    except (ValueError, OverflowError) as error:
        raise ottla.Reject(error) from error


with ottla.Client() as client:
    match sys.argv[1:]:
        case ["send", *durations] if durations:
            for seconds in durations:
                client.send("tasks", seconds)
        case ["work"]:
            client.worker("tasks").run(work)
        case _:
            sys.exit(__doc__)
