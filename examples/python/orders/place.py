"""Places an order for each number on standard input, about 200 per second."""

import json
import sys
import time

import ottla

with ottla.Client() as client, client.producer() as producer:
    for line in sys.stdin:
        order = {"item": "lamp", "quantity": 2, "price": 15}
        producer.send("orders", json.dumps(order), key=line.strip())
        time.sleep(0.005)
