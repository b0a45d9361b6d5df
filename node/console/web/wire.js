// Protocol buffers, as far as this protocol uses them.

import { enums, messages } from "./schema.js";

const HALF = 2 ** 32;

const known = new Map();

/** The fields of a message, by number and in order. */
function fields(name) {
  let found = known.get(name);
  if (!found) {
    const field = /^(\w+):(\d+)([*?%]?)(\w+)$/;
    const all = messages[name].split(" ").filter(Boolean).map((text) => {
      const [, key, number, label, type] = text.match(field);
      return { key, number: Number(number), label, type };
    });
    known.set(name, (found = new Map(all.map((one) => [one.number, one]))));
  }
  return found;
}

/** Pairs of name and number. */
function values(name) {
  return enums[name].split(" ").map((text, place) => {
    const [value, number] = text.split("=");
    return [value, Number(number ?? place)];
  });
}

class Writer {
  parts = [];

  varint(number) {
    let low = number >>> 0;
    let high = Math.floor(number / HALF) >>> 0;
    while (high > 0 || low > 127) {
      this.parts.push((low & 127) | 128);
      low = ((low >>> 7) | (high << 25)) >>> 0;
      high >>>= 7;
    }
    this.parts.push(low);
  }

  bytes(bytes) {
    this.varint(bytes.length);
    for (const byte of bytes) this.parts.push(byte);
  }

  value({ number, type }, value) {
    const tag = (kind) => this.varint(number * 8 + kind);
    if (type === "s" || type === "y" || type in messages) {
      tag(2);
      if (type === "s") this.bytes(new TextEncoder().encode(value));
      else this.bytes(type === "y" ? value : encode(type, value));
    } else if (type in enums) {
      tag(0);
      this.varint(values(type).find(([name]) => name === value)[1]);
    } else {
      tag(0);
      this.varint(Number(value));
    }
  }
}

/** The bytes of a message. What an object lacks has its default. */
export function encode(name, object) {
  const writer = new Writer();
  for (const field of fields(name).values()) {
    const value = object[field.key];
    if (value === undefined || value === null) continue;
    if (field.label === "%") {
      for (const [key, of] of Object.entries(value)) {
        const entry = new Writer();
        entry.value({ number: 1, type: "s" }, key);
        entry.value({ number: 2, type: "s" }, of);
        writer.varint(field.number * 8 + 2);
        writer.bytes(entry.parts);
      }
    } else {
      for (const one of field.label === "*" ? value : [value]) writer.value(field, one);
    }
  }
  return new Uint8Array(writer.parts);
}

class Reader {
  constructor(bytes) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.at = 0;
  }

  get isOver() {
    return this.at >= this.bytes.length;
  }

  varint(signed = false) {
    let low = 0;
    let high = 0;
    for (let shift = 0; ; shift += 7) {
      const byte = this.bytes[this.at++];
      if (byte === undefined) throw new Error("The response contains a truncated message.");
      const bits = byte & 127;
      if (shift < 28) low |= bits << shift;
      else if (shift === 28) [low, high] = [low | (bits << 28), bits >> 4];
      else high |= bits << (shift - 32);
      if (byte < 128) return (signed ? high | 0 : high >>> 0) * HALF + (low >>> 0);
    }
  }

  piece() {
    const length = this.varint();
    return this.bytes.subarray(this.at, (this.at += length));
  }

  skip(kind) {
    if (kind === 0) this.varint();
    else if (kind === 2) this.piece();
    else this.at += kind === 1 ? 8 : 4;
  }

  value(type) {
    switch (type) {
      case "b":
        return this.varint() !== 0;
      case "i":
      case "I":
        return this.varint(true);
      case "u":
      case "U":
        return this.varint();
      case "d":
        return this.view.getFloat64((this.at += 8) - 8, true);
      case "s":
        return new TextDecoder().decode(this.piece());
      case "y":
        return this.piece();
    }
    if (type in messages) return decode(type, this.piece());
    const number = this.varint();
    return values(type).find(([, one]) => one === number)?.[0] ?? "UNSPECIFIED";
  }
}

function standard({ label, type }) {
  if (label === "*") return [];
  if (label === "%") return {};
  if (label === "?" || type in messages) return undefined;
  if (type === "b") return false;
  if (type === "s") return "";
  if (type === "y") return new Uint8Array();
  return type in enums ? "UNSPECIFIED" : 0;
}

/** The object of a message's bytes. */
export function decode(name, bytes) {
  const known = fields(name);
  const object = {};
  for (const field of known.values()) object[field.key] = standard(field);
  const reader = new Reader(bytes);
  while (!reader.isOver) {
    const tag = reader.varint();
    const field = known.get(Math.floor(tag / 8));
    if (!field) {
      reader.skip(tag % 8);
    } else if (field.label === "%") {
      const entry = new Reader(reader.piece());
      const pair = ["", ""];
      while (!entry.isOver) {
        const entryTag = entry.varint();
        pair[Math.floor(entryTag / 8) - 1] = entry.value(entryTag % 8 === 0 ? "I" : "s");
      }
      object[field.key][pair[0]] = pair[1];
    } else if (field.label === "*" && tag % 8 === 2 && /^[buUiI]$/.test(field.type)) {
      const packed = new Reader(reader.piece());
      while (!packed.isOver) object[field.key].push(packed.value(field.type));
    } else if (field.label === "*") {
      object[field.key].push(reader.value(field.type));
    } else {
      object[field.key] = reader.value(field.type);
    }
  }
  return object;
}
