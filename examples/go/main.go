// Shop takes orders over HTTP, and bills them in a consumer group.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

type order struct {
	Customer string `json:"customer"`
	Number   int64  `json:"number"`
}

// place responds after all in-sync replicas have the order.
func place(client *kgo.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var o order
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		value, _ := json.Marshal(o) // A string and an integer always encode.
		record := &kgo.Record{Topic: "orders", Key: []byte(o.Customer), Value: value}
		if err := client.ProduceSync(r.Context(), record).FirstErr(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"partition":%d,"offset":%d}`, record.Partition, record.Offset)
	}
}

// bill marks each order for commit only after billing it, so a crash skips no order.
func bill(ctx context.Context, client *kgo.Client) {
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("cannot fetch %s-%d: %v", topic, partition, err)
		})
		fetches.EachRecord(func(record *kgo.Record) {
			var o order
			if err := json.Unmarshal(record.Value, &o); err != nil {
				log.Printf("skipping an invalid order: %v", err)
			} else {
				fmt.Printf("billed order %d of %s\n", o.Number, o.Customer)
			}
			client.MarkCommitRecords(record)
		})
	}
}

func main() {
	brokers := flag.String("brokers", "localhost:9092,localhost:9093,localhost:9094", "Kafka addresses")
	listen := flag.String("listen", "127.0.0.1:8000", "HTTP address")
	flag.Parse()

	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(*brokers, ",")...),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.AutoCommitMarks(),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close() // Commits the marked offsets and leaves the group.

	http.Handle("POST /orders", place(client))
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	go func() { log.Fatal(http.Serve(listener, nil)) }()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	bill(ctx, client)
}
