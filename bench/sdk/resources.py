"""What a Python consumer costs: `idle ADDRESSES TOPIC SECONDS` or `memory ADDRESSES TOPIC COUNT`."""

import json
import resource
import sys
import time
import uuid

import ottla

mode, addresses, topic, amount = *sys.argv[1:4], int(sys.argv[4])

# Seconds after which the first long polls have started to expire.
WARM_UP = 120


def peak_mib() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


with ottla.Client(addresses) as client:
    client.describe_topic(topic)
    consumer = client.consumer(topic, group=uuid.uuid4().hex)
    if mode == "idle":
        consumer.poll(WARM_UP)
        before = time.process_time()
        assert consumer.assignment and not consumer.poll(amount)
        print(json.dumps({"cpu_percent": 100 * (time.process_time() - before) / amount}))
    else:
        before = peak_mib()
        while amount > 0:
            amount -= len(consumer.poll())
            # A slow application lets the buffer fill.
            time.sleep(0.02)
        print(json.dumps({"growth_mib": peak_mib() - before}))
