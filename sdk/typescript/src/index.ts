/// <reference lib="esnext.disposable" preserve="true" />
/// <reference types="node" preserve="true" />

export type { PushOptions, QueueOptions, TopicConfig, TopicOptions } from "./admin.js";
export type { Cancellable } from "./async.js";
export { Client, type ClientOptions } from "./client.js";
export type { RebalanceCallback } from "./consumer/callbacks.js";
export type { Consumer, PartitionLag } from "./consumer/consumer.js";
export type { ConsumerOptions, PollOptions, SeekOptions } from "./consumer/options.js";
export { credentialsFromEnv, type Credentials } from "./credentials.js";
export * from "./errors.js";
export type { Filter } from "./filter.js";
export type { DescribeShareGroupResponse } from "./generated/ottla/v1/share_service_pb.js";
export type { DescribeTopicResponse } from "./generated/ottla/v1/topic_service_pb.js";
export type { Appended, AppendOptions, Key, NewRecord, Version } from "./keys/append.js";
export type {
  Decide,
  FoldOptions,
  HistoryOptions,
  KeyedTopic,
  Reducer,
} from "./keys/keyed-topic.js";
export type { Logger } from "./logger.js";
export { partitionForKey } from "./producer/partitioner.js";
export type { Producer, ProducerOptions } from "./producer/producer.js";
export type { Compression } from "./producer/record-batch.js";
export type { SendOptions, TypedSendOptions, WaitOptions } from "./producer/send-options.js";
export type { Transaction, TransactionOptions } from "./producer/transactions.js";
export type { ConsumedRecord, Data, Headers, Position, TopicPartition } from "./record.js";
export { json, type Serializer } from "./serializer.js";
export type { Job } from "./worker/job.js";
export { Postpone, Reject } from "./worker/outcome.js";
export { handleJobs, type ThreadJob } from "./worker/thread.js";
export type { RunOptions, Worker, WorkerOptions } from "./worker/worker.js";
