// Writes lines `key:value`, or prints the values that a group member reads:
// `client.js produce|consume BOOTSTRAP TOPIC [GROUP]`. KAFKA_LOGIN=`MECHANISM USER PASSWORD_OR_TOKEN CA_FILE`.
const { Kafka, logLevel } = require("kafkajs");
const fs = require("fs");
const readline = require("readline");

const [what, bootstrap, topic, groupId] = process.argv.slice(2);
const [mechanism, username, password, ca] = (process.env.KAFKA_LOGIN || "").split(" ");
const secured = mechanism && {
  ssl: { ca: [fs.readFileSync(ca)] },
  sasl: {
    mechanism: mechanism.toLowerCase(),
    ...(mechanism === "OAUTHBEARER"
      ? { oauthBearerProvider: async () => ({ value: password }) }
      : { username, password }),
  },
};
const kafka = new Kafka({
  ...secured,
  brokers: bootstrap.split(","),
  logLevel: logLevel.ERROR,
  retry: { retries: 20, maxRetryTime: 1000 },
});

async function produce() {
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [key, value] = line.split(":");
    await producer.send({ topic, acks: -1, messages: [{ key, value }] });
  }
  await producer.disconnect();
}

async function consume() {
  const consumer = kafka.consumer({ groupId, sessionTimeout: 6000, heartbeatInterval: 1000 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => console.log(message.value.toString()),
  });
}

(what === "produce" ? produce() : consume()).catch((error) => {
  console.error(error);
  process.exit(1);
});
