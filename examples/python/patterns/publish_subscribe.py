"""Every subscriber gets every message that is sent while it listens, as with a fanout exchange.

ottla topic create news
python patterns/publish_subscribe.py listen     # in two terminals
python patterns/publish_subscribe.py send 'version 2 is out'
"""

import sys

from cluster import BOOTSTRAP, Cluster
from rest import send
from worker import Worker

match sys.argv[1:]:
    case ["send", *texts] if texts:
        send("news", *({"value": text} for text in texts))
    case ["listen"]:
        with Worker.temporary(Cluster(BOOTSTRAP), "news") as worker:
            print("listening", flush=True)
            for job in worker.jobs():
                print(job.record.value.decode(), flush=True)
                worker.accept(job)
    case _:
        sys.exit(__doc__)
