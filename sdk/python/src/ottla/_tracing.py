"""Carries OpenTelemetry's context in headers, if the application has imported OpenTelemetry."""

import sys
from collections.abc import Iterable
from contextlib import ExitStack

MODULE = "opentelemetry.trace"


def context_headers() -> dict[str, str]:
    headers: dict[str, str] = {}
    if MODULE in sys.modules:
        from opentelemetry import propagate

        propagate.inject(headers)
    return headers


def process_span(
    topic: str, partition: int, offset: int, headers: Iterable[tuple[str, bytes | None]]
) -> ExitStack:
    """Starts a span below the producer's. It is current until the result is closed."""
    with ExitStack() as stack:
        if MODULE in sys.modules:
            from opentelemetry import context, propagate, trace

            carrier = {name: value.decode(errors="replace") for name, value in headers if value}
            stack.callback(context.detach, context.attach(propagate.extract(carrier)))
            span = trace.get_tracer("ottla").start_as_current_span(
                f"process {topic}",
                kind=trace.SpanKind.CONSUMER,
                attributes={
                    "messaging.system": "ottla",
                    "messaging.destination.name": topic,
                    "messaging.destination.partition.id": str(partition),
                    "messaging.message.id": str(offset),
                },
            )
            stack.enter_context(span)
        return stack.pop_all()
