"""One sender and one receiver, over plain HTTP.

ottla topic create greetings
python patterns/hello.py send 'Hello, world'
python patterns/hello.py receive
"""

import sys

from rest import post

match sys.argv[1:]:
    case ["send", text]:
        post("/v1/topics/greetings/records", records=[{"value": text}])
    case ["receive"]:
        # A new queue reads the topic with the same name.
        while not (jobs := post("/v1/queues/greetings/take")["jobs"]):
            pass
        print(jobs[0]["value"])
        done = {"receipt": jobs[0]["receipt"], "verdict": "accept"}
        post("/v1/queues/greetings/settle", settlements=[done])
    case _:
        sys.exit(__doc__)
