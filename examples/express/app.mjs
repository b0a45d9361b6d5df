// Accepts orders over HTTP, and bills them in the same process.

import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import express from "express";
import { Client, json } from "ottla";

const serializer = json();
const client = new Client();
// After a crash, the partitions move to another process once the session has expired.
const consumer = client.consumer("orders", { group: "billing", sessionTimeoutMs: 4_000 });
for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => consumer.stop());

const app = express();

app.get("/health", (_request, response) => response.sendStatus(200));

app.post("/orders", express.json(), async (request, response) => {
  const { customer, number } = request.body ?? {};
  if (typeof customer !== "string" || !Number.isInteger(number)) {
    return response.status(400).json({ error: "expected a customer and an integer number" });
  }
  // The key keeps each customer's orders in sequence.
  const options = { key: customer, serializer, timeoutMs: 10_000 };
  response.json(await client.send("orders", { customer, number }, options));
});

async function bill(record) {
  const { number } = record.decode(serializer);
  await setTimeout(20); // Stands for the real work.
  console.log(
    JSON.stringify({ partition: record.partition, offset: Number(record.offset), number }),
  );
}

const server = app.listen(Number(process.env.PORT ?? 3000), "127.0.0.1");
await once(server, "listening");
try {
  // A record is committed only after the loop has asked for the next one.
  for await (const record of consumer) await bill(record);
} finally {
  // Requests in flight still need the client. Busy connections close after their next response.
  server.prependListener("request", (_request, response) =>
    response.setHeader("connection", "close"),
  );
  await once(server.close(), "close");
  await client.close();
}
