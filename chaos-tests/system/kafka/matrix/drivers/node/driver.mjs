// The command protocol of ../README.md. An additional first argument names the library's package.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";

const [name, bootstrap, command] = process.argv.slice(2);
const [mechanism, username, password, ca] = (process.env.KAFKA_LOGIN ?? "").split(" ");

export const [topic, argument] = process.argv.slice(5);
export const library = await import(name);
export const brokers = bootstrap.split(",");
export const sasl = mechanism ? { mechanism, username, password } : undefined;
export const tls = sasl && { ca: [readFileSync(ca)] };
export const RETENTION = "retention.ms";
export const TOPIC_RESOURCE = 2;

export const endOfInput = () => text(process.stdin);

export async function produceLines(send) {
  for await (const line of createInterface({ input: process.stdin })) {
    try {
      await send(line.split(" ").map((word) => Buffer.from(word)));
      console.log("ok");
    } catch (error) {
      console.error(error);
      console.log("error", JSON.stringify(error.message));
    }
  }
}

export async function run(commands) {
  await commands[command]();
  // Idle connections would keep the process alive.
  process.stdout.write("", () => process.exit(0));
}
