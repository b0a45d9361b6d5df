"""Takes orders over HTTP, and bills them in the background: `uvicorn app:app`."""

import asyncio
import json
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import ottla
from fastapi import FastAPI
from pydantic import BaseModel


class Order(BaseModel):
    customer: str
    number: int


ORDER = ottla.PydanticSerializer(Order)
client = ottla.AsyncClient()


async def bill(consumer: ottla.AsyncConsumer) -> None:
    try:
        async for record in consumer:
            order = record.decode(ORDER)
            await asyncio.sleep(0.02)  # Stands for a call to a payment service.
            done = {"partition": record.partition, "offset": record.offset, "number": order.number}
            print(json.dumps(done), flush=True)
    except Exception:
        # A server that no longer bills must not look healthy.
        signal.raise_signal(signal.SIGTERM)
        raise


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client, client.consumer("orders", group="billing", session_timeout=4) as consumer:
        task = asyncio.create_task(bill(consumer))
        yield
        # The order in progress is not committed, so the next member bills it.
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


app = FastAPI(lifespan=lifespan)


@app.post("/orders")
async def place_order(order: Order) -> dict[str, int]:
    position = await client.send("orders", order, serializer=ORDER, key=order.customer, timeout=10)
    return {"partition": position.partition, "offset": position.offset}


@app.get("/health")
async def health() -> str:
    return "ok"
