import signal

import ottla

with ottla.Client() as client:
    client.create_topic("visits", partitions=3, exist_ok=True)
    for page in "/home", "/cart", "/checkout":
        client.send("visits", page, key="alice")

    with client.consumer("visits", group="statistics") as consumer:
        signal.signal(signal.SIGINT, lambda *_: consumer.stop())  # Ctrl-C ends the loop.
        for record in consumer:
            print(f"offset {record.offset}: {record.text()}")
