"""Workers share slow tasks. If a worker dies, another one gets its task.

ottla topic create tasks
python patterns/work_queue.py work              # in two terminals
python patterns/work_queue.py send 5 1 1 1      # the seconds that each task takes
"""

import sys
import time

from cluster import BOOTSTRAP, Cluster
from rest import send
from worker import Worker

match sys.argv[1:]:
    case ["send", *durations] if durations:
        send("tasks", *({"value": seconds} for seconds in durations))
    case ["work"]:
        with Worker(Cluster(BOOTSTRAP), "tasks") as worker:
            for job in worker.jobs():
                task = job.record.value.decode(errors="replace")
                print(f"started {task}, delivery {job.deliveries}", flush=True)
                try:
                    time.sleep(float(task))
                except (ValueError, OverflowError) as error:
                    worker.reject(job, str(error))
                else:
                    worker.accept(job)
    case _:
        sys.exit(__doc__)
