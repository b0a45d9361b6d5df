"""Runs the consumer in a thread of each worker."""

import threading

import app

threads = 4

_billing: list[threading.Thread] = []


def post_worker_init(_worker: object) -> None:
    _billing.append(threading.Thread(target=app.bill, daemon=True))
    _billing[0].start()


def worker_exit(_server: object, _worker: object) -> None:
    # The master also calls this, for a worker that has disappeared.
    for thread in _billing:
        app.consumer.stop()
        thread.join()
        app.client.close()
