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
