// Names have at most 255 bytes.
const MAX_NAMES = 10_000;

interface Entry<T> {
  value?: T;
  loadedAt: number;
  loading?: Promise<T>;
}

/** An LRU cache in which concurrent lookups of one name share a request. */
export class Cache<T> {
  readonly #entries = new Map<string, Entry<T>>();

  constructor(private readonly load: (name: string, known: T | undefined) => Promise<T>) {}

  /** Returns a value that was loaded after `since`, a time of `performance.now()`. */
  async get(name: string, since: number): Promise<T> {
    const entry = this.#entries.get(name) ?? { loadedAt: 0 };
    this.#entries.delete(name);
    this.#entries.set(name, entry);
    if (this.#entries.size > MAX_NAMES) this.#entries.delete(this.#entries.keys().next().value!);
    if (entry.value && entry.loadedAt > since) return entry.value;
    entry.loading ??= this.load(name, entry.value)
      .then((value) => {
        entry.loadedAt = performance.now();
        return (entry.value = value);
      })
      .finally(() => (entry.loading = undefined));
    return entry.loading;
  }
}
