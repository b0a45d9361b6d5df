"""Subscribers select messages by exact routing key, as with a direct exchange.

ottla topic create payments
python patterns/direct_routing.py listen failed refunded
python patterns/direct_routing.py send failed 'order 17'
"""

import sys

from cluster import BOOTSTRAP, Cluster
from ottla.v1.types_pb2 import RecordFilter
from rest import send
from worker import Worker

match sys.argv[1:]:
    case ["send", key, text]:
        send("payments", {"key": key, "value": text})
    case ["listen", *keys] if keys:
        filters = [RecordFilter(key=key) for key in keys]
        with Worker.temporary(Cluster(BOOTSTRAP), "payments", *filters) as worker:
            print("listening", flush=True)
            for job in worker.jobs():
                print(f"{job.record.key.decode()}: {job.record.value.decode()}", flush=True)
                worker.accept(job)
    case _:
        sys.exit(__doc__)
