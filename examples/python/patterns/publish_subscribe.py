"""Every subscriber gets every message that is sent while it listens, as with a fanout exchange.

ottla apply patterns/cluster.toml
python patterns/publish_subscribe.py listen     # in two terminals
python patterns/publish_subscribe.py send 'version 2 is out'
"""

import sys
import uuid

import ottla

with ottla.Client() as client:
    match sys.argv[1:]:
        case ["send", *texts] if texts:
            for text in texts:
                client.send("news", text)
        case ["listen"]:
            with client.worker(f"news-{uuid.uuid4()}", temporary={"news": []}) as worker:
                print("listening", flush=True)
                worker.run(lambda job: print(job.text(), flush=True))
        case _:
            sys.exit(__doc__)
