"""One sender and one receiver.

ottla apply patterns/cluster.toml
python patterns/hello.py send 'Hello, world'
python patterns/hello.py receive
"""

import sys

import ottla

with ottla.Client() as client:
    match sys.argv[1:]:
        case ["send", text]:
            client.send("greetings", text)
        case ["receive"]:
            for job in client.worker("greetings"):
                print(job.text())
                job.accept()
                break
        case _:
            sys.exit(__doc__)
