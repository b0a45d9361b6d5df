import { readFileSync } from "node:fs";
import { AuthenticationError } from "./errors.js";
import { rejectUnknown } from "./validate.js";

/** How to connect to a secured cluster. The connection uses TLS unless `tls` is false. */
export interface Credentials {
  /** The CAs of the nodes, in PEM. Default: the CAs that Node trusts. */
  ca?: string | Buffer;
  /** The client's certificate, in PEM. */
  certificate?: string | Buffer;
  /** The certificate's private key, in PEM. */
  key?: string | Buffer;
  user?: string;
  password?: string;
  /** Returns an OAuth token. It is called for each request, so it should cache. */
  token?: () => string | Promise<string>;
  tls?: boolean;
}

/** Reads the variables of the `ottla` command, such as `OTTLA_TLS_CA` and `OTTLA_USER`. */
export function credentialsFromEnv(
  env: Record<string, string | undefined> = process.env,
): Credentials {
  const read = (path?: string) => (path ? new TextDecoder().decode(readFileSync(path)) : undefined);
  const firstLine = (path?: string) => read(path)?.split(/\r?\n/)[0];
  const { OTTLA_USER: user, OTTLA_TOKEN_FILE: tokenFile } = env;
  const protectsLogin = (user || tokenFile) && env.OTTLA_PLAINTEXT_LOGIN !== "true";
  return {
    ca: read(env.OTTLA_TLS_CA),
    certificate: read(env.OTTLA_TLS_CERTIFICATE),
    key: read(env.OTTLA_TLS_KEY),
    user,
    password: user && (firstLine(env.OTTLA_PASSWORD_FILE) ?? env.OTTLA_PASSWORD),
    token: tokenFile ? () => firstLine(tokenFile)! : undefined,
    tls: Boolean(env.OTTLA_TLS_CA || env.OTTLA_TLS_CERTIFICATE || protectsLogin),
  };
}

export function validateCredentials(credentials: Credentials): void {
  const { ca, certificate, key, user, password, token, tls, ...rest } = credentials;
  rejectUnknown(rest);
  if (!certificate !== !key || !user !== !password) {
    throw new TypeError("set `certificate` together with `key`, and `user` with `password`");
  }
  if (user && token) throw new TypeError("set only one of `user` and `token`");
  if (tls === false && (ca || certificate)) throw new TypeError("`ca` and `certificate` need TLS");
  for (const [name, pem] of Object.entries({ ca, certificate, key })) {
    if (pem !== undefined && !pem.includes("-----BEGIN")) {
      throw new TypeError(`\`${name}\` must be the contents of a PEM file`);
    }
  }
}

/** Returns the value of the `authorization` header. */
export async function authorization({
  user,
  password,
  token,
}: Credentials): Promise<string | undefined> {
  if (!token) return user && `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
  let bearer;
  try {
    bearer = (await token()).trim();
  } catch (cause) {
    throw new AuthenticationError(`cannot get a token: ${cause}`, { retriable: true, cause });
  }
  // A token file is empty while it is rewritten.
  if (!bearer) throw new AuthenticationError("the token is empty", { retriable: true });
  if (!/^[ -~]*$/.test(bearer)) throw new AuthenticationError("the token is not printable ASCII");
  return `Bearer ${bearer}`;
}
