import type { Cluster } from "../cluster.js";
import { ProducerService } from "../generated/ottla/v1/producer_service_pb.js";
import { MAX_EPOCH, type Identity } from "../producer/sender.js";
import { throwDefinite } from "../status.js";
import { request } from "../transport.js";

/**
 * Lends a producer ID to one append at a time. Each append has its own epoch and sequence 0, so it
 * does not depend on the outcome of the previous one.
 */
export class ProducerPool {
  readonly #idle: Identity[] = [];

  constructor(private readonly cluster: Cluster) {}

  async acquire(deadline: number, signal?: AbortSignal): Promise<Identity> {
    const idle = this.#idle.pop();
    if (idle) return idle;
    const sent = request(ProducerService.method.initProducerId, {});
    const { producerId, producerEpoch } = await this.cluster
      .call(sent, { deadline, signal })
      .catch(throwDefinite);
    return { producerId, producerEpoch };
  }

  release({ producerId, producerEpoch }: Identity): void {
    if (producerEpoch < MAX_EPOCH)
      this.#idle.push({ producerId, producerEpoch: producerEpoch + 1 });
  }
}
