"""Subscribers select messages by pattern, as with a topic exchange.

`*` matches one word of the routing key, and `#` any number of words.

ottla apply patterns/cluster.toml
python patterns/topic_routing.py listen 'eu.#' '*.*.lost'
python patterns/topic_routing.py send eu.fr.delivered 'parcel 17'
"""

import sys
import uuid

import ottla

with ottla.Client() as client:
    match sys.argv[1:]:
        case ["send", routing_key, text]:
            # With this header, the record's key remains free to choose the partition.
            client.send("shipments", text, headers={"ottla-routing-key": routing_key})
        case ["listen", *patterns] if patterns:
            filters = [ottla.Filter(pattern=pattern) for pattern in patterns]
            with client.worker(
                f"shipments-{uuid.uuid4()}", temporary={"shipments": filters}
            ) as worker:
                print("listening", flush=True)
                worker.run(lambda job: print(job.text(), flush=True))
        case _:
            sys.exit(__doc__)
