// A load that leaves most of the CPU to the servers: franz-go without linger, keyed 1 KiB records.
// Prints: sent, completed, seconds, p50 ms, p99 ms, batches. Latency is end to end, from when a record was due.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type batchCounter struct{ atomic.Int64 }

func (c *batchCounter) OnProduceBatchWritten(kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics) {
	c.Add(1)
}

func client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

func main() {
	bootstrap := flag.String("bootstrap", "", "")
	topic := flag.String("topic", "", "")
	count := flag.Int("producers", 1, "")
	rate := flag.Int("rate", 1000, "records per second")
	seconds := flag.Int("seconds", 6, "")
	linger := flag.Duration("linger", 0, "")
	flag.Parse()

	ctx, seeds := context.Background(), kgo.SeedBrokers(strings.Split(*bootstrap, ",")...)
	value, batches := make([]byte, 1024), &batchCounter{}
	rand.Read(value)
	key := func(due time.Time) []byte { return binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano())) }

	consumer := client(seeds, kgo.ConsumeTopics(*topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	total := *rate * *seconds
	finished := make(chan []time.Duration)
	go func() {
		limit, cancel := context.WithTimeout(ctx, time.Duration(*seconds+60)*time.Second)
		defer cancel()
		latencies := make([]time.Duration, 0, total)
		for len(latencies) < total && limit.Err() == nil {
			consumer.PollFetches(limit).EachRecord(func(r *kgo.Record) {
				if len(r.Key) == 8 {
					latencies = append(latencies, time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(r.Key)))))
				}
			})
		}
		finished <- latencies
	}()

	var producers []*kgo.Client
	for range *count {
		p := client(seeds, kgo.DefaultProduceTopic(*topic), kgo.ProducerLinger(*linger),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.WithHooks(batches))
		for i := range 12 { // opens the connections
			if err := p.ProduceSync(ctx, &kgo.Record{Key: []byte{byte(i)}}).FirstErr(); err != nil {
				log.Fatal(err)
			}
		}
		producers = append(producers, p)
	}
	time.Sleep(time.Second)
	batches.Store(0)

	start := time.Now()
	for n := range total {
		due := start.Add(time.Duration(n) * time.Second / time.Duration(*rate))
		time.Sleep(time.Until(due))
		producers[n%*count].Produce(ctx, &kgo.Record{Key: key(due), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	latencies := <-finished
	took := time.Since(start)
	slices.Sort(latencies)
	ms := func(share float64) float64 { return latencies[int(float64(len(latencies))*share)].Seconds() * 1e3 }
	fmt.Println(total, len(latencies), took.Seconds(), ms(0.5), ms(0.99), batches.Load())
}
