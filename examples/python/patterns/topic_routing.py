"""Subscribers select messages by pattern, as with a topic exchange.

`*` matches one word of the routing key, and `#` any number of words.

ottla topic create shipments
python patterns/topic_routing.py listen 'eu.#' '*.*.lost'
python patterns/topic_routing.py send eu.fr.delivered 'parcel 17'
"""

import sys

from cluster import BOOTSTRAP, Cluster
from ottla.v1.types_pb2 import RecordFilter
from rest import send
from worker import Worker

match sys.argv[1:]:
    case ["send", routing_key, text]:
        # With this header, the record's key remains free to choose the partition.
        send("shipments", {"headers": {"ottla-routing-key": routing_key}, "value": text})
    case ["listen", *patterns] if patterns:
        filters = [RecordFilter(pattern=pattern) for pattern in patterns]
        with Worker.temporary(Cluster(BOOTSTRAP), "shipments", *filters) as worker:
            print("listening", flush=True)
            for job in worker.jobs():
                print(job.record.value.decode(), flush=True)
                worker.accept(job)
    case _:
        sys.exit(__doc__)
