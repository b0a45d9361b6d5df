/** Satisfied by `console`, pino and winston. */
export interface Logger {
  debug(message: string): void;
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

export const defaultLogger: Logger = {
  debug() {},
  info() {},
  warn: (message) => console.warn(`ottla: ${message}`),
  error: (message) => console.error(`ottla: ${message}`),
};

const REPEAT_INTERVAL_MS = 30_000;
const MAX_SUBJECTS = 1_000;
const MAX_SUBJECT_CHARACTERS = 300;

/** Limits repeated warnings, and keeps a logger that throws from ending a background task. */
export class Log implements Logger {
  readonly #mutedUntil = new Map<string, number>();

  constructor(private readonly logger: Logger) {}

  readonly debug = (message: string) => this.#write("debug", message);
  readonly info = (message: string) => this.#write("info", message);
  readonly warn = (message: string) => this.#write("warn", message);
  readonly error = (message: string) => this.#write("error", message);

  #write(level: keyof Logger, message: string): void {
    try {
      this.logger[level](message);
    } catch (error) {
      defaultLogger[level](`${message} (the logger failed: ${error})`);
    }
  }

  /** Warns at most once per interval about a subject. */
  warnAbout(subject: string, message: string, intervalMs = REPEAT_INTERVAL_MS): void {
    const key = subject.slice(0, MAX_SUBJECT_CHARACTERS);
    if (performance.now() < (this.#mutedUntil.get(key) ?? 0)) return;
    if (this.#mutedUntil.size >= MAX_SUBJECTS) this.#mutedUntil.clear();
    this.#mutedUntil.set(key, performance.now() + intervalMs);
    this.warn(message);
  }

  /** Like `rejectUnknown`, for methods whose callers may rely on extra options being ignored. */
  warnUnknown(method: string, rest: object): void {
    for (const name of Object.keys(rest)) {
      const message = `${method} ignores the unknown option \`${name}\``;
      this.warnAbout(message, message, Infinity);
    }
  }
}
