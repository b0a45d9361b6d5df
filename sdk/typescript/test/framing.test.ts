import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageDecoder, prefixOf } from "../dist/grpc/framing.js";

test("messages are reassembled wherever the data is split", () => {
  const messages = ["first", "", "third", ""].map((it) => Buffer.from(it));
  const data = Buffer.concat(messages.flatMap((it) => [prefixOf(it), it]));
  for (let at = 0; at <= data.length; at++) {
    const decoder = new MessageDecoder();
    assert.deepEqual(
      [...decoder.push(data.subarray(0, at)), ...decoder.push(data.subarray(at))],
      messages,
    );
  }
});

test("an oversized message is rejected before it is allocated", () => {
  assert.throws(
    () => [...new MessageDecoder().push(Buffer.from("00ffffffff", "hex"))],
    /too large/,
  );
});
