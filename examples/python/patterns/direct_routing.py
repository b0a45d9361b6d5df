"""Subscribers select messages by exact routing key, as with a direct exchange.

ottla apply patterns/cluster.toml
python patterns/direct_routing.py listen failed refunded
python patterns/direct_routing.py send failed 'order 17'
"""

import sys
import uuid

import ottla

with ottla.Client() as client:
    match sys.argv[1:]:
        case ["send", key, text]:
            client.send("payments", f"{key}: {text}", key=key)
        case ["listen", *keys] if keys:
            filters = [ottla.Filter(key=key) for key in keys]
            with client.worker(
                f"payments-{uuid.uuid4()}", temporary={"payments": filters}
            ) as worker:
                print("listening", flush=True)
                worker.run(lambda job: print(job.text(), flush=True))
        case _:
            sys.exit(__doc__)
