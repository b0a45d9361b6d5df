// Tunnels through the HTTP proxy that the environment names, with the variables of gRPC libraries.

import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import { BlockList, isIP, type Socket } from "node:net";

function firstVariable(...names: string[]): string | undefined {
  return names.map((it) => process.env[it] || process.env[it.toUpperCase()]).find(Boolean);
}

function matches(host: string, rule: string): boolean {
  const [name = "", bits] = rule.trim().split("/");
  if (!bits) return name === "*" || `.${host}`.endsWith(name.replace(/^\*?\.?/, "."));
  if (!isIP(host) || isIP(host) !== isIP(name)) return false;
  const family = isIP(host) === 4 ? "ipv4" : "ipv6";
  const subnet = new BlockList();
  subnet.addSubnet(name, Number(bits), family);
  return subnet.check(host, family);
}

export function proxyFor(host: string): URL | undefined {
  const proxy = firstVariable("grpc_proxy", "https_proxy", "http_proxy");
  const exceptions = firstVariable("no_grpc_proxy", "no_proxy")?.split(",");
  return !proxy || exceptions?.some((it) => matches(host, it)) ? undefined : new URL(proxy);
}

export async function tunnel(proxy: URL, address: string, signal: AbortSignal): Promise<Socket> {
  if (proxy.protocol !== "http:") throw new Error("the proxy's URL must start with http://");
  const sent = request(proxy.origin, { method: "CONNECT", path: address, agent: false, signal });
  sent.setHeader("host", address);
  if (proxy.username) {
    const login = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`));
    sent.setHeader("proxy-authorization", `Basic ${login.toString("base64")}`);
  }
  const [{ statusCode }, socket, head] = (await once(sent.end(), "connect")) as [
    IncomingMessage,
    Socket,
    Buffer,
  ];
  if (statusCode !== 200) {
    socket.destroy();
    throw new Error(`the proxy ${proxy.host} responded with ${statusCode}`);
  }
  if (head.length) socket.unshift(head);
  return socket;
}
