// A crashed member keeps its instance ID for a session, which restarts with each coordinator.
const INSTANCE_ID_TIMEOUT_MS = 30_000;

export type Rejection = "fenced" | "instance_in_use" | "fatal";
type Phase = "joining" | "member" | "fenced" | "leaving" | "idle" | "ended";

export interface Heartbeat<P> {
  epoch: number;
  isLeaving: boolean;
  /** Absent if the coordinator knows them. */
  owned: P[] | undefined;
  hasSubscription: boolean;
}

/**
 * The state of a group member (KIP-848), without I/O. sdk/conformance has its scenarios.
 *
 * After each event, the caller applies `changes`, and sends what `poll` returns. It confirms `stop`
 * (after a commit) and `lose` (without one) with `onReleased`. The member owns a partition until
 * then, so that no other member gets it too early. Times are milliseconds.
 */
export class Membership<P> {
  phase: Phase = "joining";
  epoch = 0;
  /** Records may be delivered until this time. */
  lease = 0;
  isRejected = false;
  readonly changes: ["start" | "stop" | "lose", P[]][] = [];
  #afterLeaving: Phase = "ended";
  #assigned = new Set<P>();
  readonly #reading = new Set<P>();
  readonly #releasing = new Set<P>();
  #mustSendOwned = true;
  #mustSendSubscription = true;
  #mayBeKnown = false;
  #isUrgent = false;
  #inFlight?: { sentAt: number; isLeaving: boolean };
  #due = 0;
  #instanceInUseSince?: number;

  /** The time of the next heartbeat, or infinity if none is scheduled. */
  get deadline(): number {
    const canLeave = this.phase === "leaving" && this.#mayBeKnown && !this.#releasing.size;
    const isActive = canLeave || this.phase === "joining" || this.phase === "member";
    return isActive && !this.#inFlight ? this.#due : Infinity;
  }

  poll(now: number): Heartbeat<P> | undefined {
    if (this.deadline > now) return undefined;
    const heartbeat = {
      epoch: this.epoch,
      isLeaving: this.phase === "leaving",
      owned:
        this.#mustSendOwned || !this.epoch ? [...this.#reading, ...this.#releasing] : undefined,
      hasSubscription: this.#mustSendSubscription || !this.epoch,
    };
    this.#mustSendOwned = this.#mustSendSubscription = this.#isUrgent = false;
    this.#inFlight = { sentAt: now, isLeaving: heartbeat.isLeaving };
    this.#mayBeKnown = true;
    return heartbeat;
  }

  onResponse(now: number, epoch: number, interval: number, session: number, assigned?: P[]): void {
    const { sentAt, isLeaving } = this.#inFlight!;
    this.#inFlight = undefined;
    if (isLeaving) return this.#left(now);
    this.epoch = epoch;
    // The coordinator counts the session from a later time than this.
    this.lease = sentAt + session;
    if (this.phase === "leaving") return;
    this.phase = "member";
    this.#instanceInUseSince = undefined;
    this.#due = this.#isUrgent ? now : sentAt + interval;
    if (assigned) {
      this.#assigned = new Set(assigned);
      this.#reconcile();
    }
  }

  onNoResponse(now: number, backoff: number): void {
    this.#inFlight = undefined;
    this.#due = now + backoff;
    this.#mustSendOwned = this.#mustSendSubscription = true;
  }

  onRejected(now: number, rejection: Rejection, backoff: number): void {
    this.#inFlight = undefined;
    this.#due = now + backoff;
    if (this.phase === "leaving" || rejection === "fenced") {
      this.#mayBeKnown = false;
      this.epoch = 0;
      this.#loseAll();
      if (this.phase !== "leaving") this.phase = this.#releasing.size ? "fenced" : "joining";
      else if (this.#afterLeaving === "ended" || !this.#releasing.size) this.#left(now);
      return;
    }
    this.#instanceInUseSince ??= now;
    if (rejection === "fatal" || now - this.#instanceInUseSince >= INSTANCE_ID_TIMEOUT_MS) {
      this.#loseAll();
      this.phase = "ended";
      this.isRejected = true;
    }
  }

  onReleased(now: number, partitions: P[]): void {
    if (!partitions.some((it) => this.#releasing.has(it))) return;
    for (const partition of partitions) this.#releasing.delete(partition);
    if (this.phase === "member") {
      this.#due = now;
      this.#isUrgent = this.#mustSendOwned = true;
      this.#reconcile();
    } else if (!this.#releasing.size) {
      if (this.phase === "fenced") this.phase = "joining";
      else if (this.phase === "leaving" && !this.#mayBeKnown) this.#left(now);
    }
  }

  onSubscribe(now: number): void {
    this.#due = now;
    this.#isUrgent = this.#mustSendSubscription = true;
  }

  /** An application that has stopped polling leaves to `idle`, and commits nothing. */
  onLeave(now: number, next: "ended" | "idle"): void {
    if (
      this.phase === "member" ||
      this.phase === "leaving" ||
      (this.phase === "joining" && this.#mayBeKnown)
    ) {
      this.phase = "leaving";
      this.#afterLeaving = next;
      this.#due = now;
      this.#assigned.clear();
      if (next === "idle") this.#loseAll();
      this.#reconcile();
    } else if (next === "ended" || this.phase === "joining") {
      this.phase = next;
    }
  }

  onPresent(now: number): void {
    if (this.phase === "idle") {
      this.phase = "joining";
      this.#due = now;
    } else if (this.#afterLeaving === "idle") {
      this.#afterLeaving = "joining";
    }
  }

  #reconcile(): void {
    const revoked = [...this.#reading].filter((it) => !this.#assigned.has(it));
    for (const partition of revoked) {
      this.#reading.delete(partition);
      this.#releasing.add(partition);
    }
    if (revoked.length) this.changes.push(["stop", revoked]);
    const added = [...this.#assigned].filter(
      (it) => !this.#reading.has(it) && !this.#releasing.has(it),
    );
    for (const partition of added) this.#reading.add(partition);
    if (added.length) {
      this.#mustSendOwned = true;
      this.changes.push(["start", added]);
    }
  }

  #loseAll(): void {
    for (const partition of this.#reading) this.#releasing.add(partition);
    this.lease = 0;
    this.#assigned.clear();
    this.#reading.clear();
    if (this.#releasing.size) this.changes.push(["lose", [...this.#releasing]]);
  }

  #left(now: number): void {
    this.phase = this.#afterLeaving;
    this.epoch = 0;
    this.#due = now;
    this.#mayBeKnown = false;
  }
}
