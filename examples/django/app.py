"""Takes orders over HTTP, and bills them in the background: `gunicorn app`."""

import json
import os
import signal
import time

import ottla
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse, HttpResponseBadRequest, JsonResponse
from django.urls import path

JSON = ottla.JsonSerializer()

# They connect on first use, so each of gunicorn's workers gets its own connections.
client = ottla.Client()
consumer = client.consumer("orders", group="billing", session_timeout=4)


def bill() -> None:
    try:
        for record in consumer:
            number = record.decode(JSON)["number"]
            time.sleep(0.02)  # Stands for a call to a payment service.
            done = {"partition": record.partition, "offset": record.offset, "number": number}
            # One write, so that the lines of two workers do not mix.
            print(f"{json.dumps(done)}\n", end="", flush=True)
    except Exception:
        # gunicorn replaces a worker that no longer bills.
        os.kill(os.getpid(), signal.SIGTERM)
        raise


def place_order(request: HttpRequest) -> HttpResponse:
    try:
        body = json.loads(request.body)
        customer, number = str(body["customer"]), int(body["number"])
    except (ValueError, TypeError, KeyError):
        return HttpResponseBadRequest("expected JSON with a customer and a number")
    order = {"customer": customer, "number": number}
    position = client.send("orders", order, serializer=JSON, key=customer, timeout=10)
    return JsonResponse({"partition": position.partition, "offset": position.offset})


settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1", "localhost"])
urlpatterns = [path("orders", place_order), path("health", lambda _: HttpResponse("ok"))]
application = get_wsgi_application()
