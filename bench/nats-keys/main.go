// Conditional appends to NATS JetStream, as chaos-tests/src/key_load.rs makes them to Ottla.
// Prints their rate.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	servers := flag.String("servers", "", "the URLs of the servers")
	keys := flag.Int("keys", 100_000, "the number of subjects")
	writers := flag.Int("writers", 64, "the number of concurrent writers")
	seconds := flag.Int("seconds", 5, "the duration")
	flag.Parse()

	ctx, value := context.Background(), make([]byte, 100)
	connection := must(nats.Connect(*servers))
	config := jetstream.StreamConfig{Name: "keys", Subjects: []string{"key.*"}, Replicas: 3}
	stream := must(must(jetstream.New(connection)).CreateStream(ctx, config))
	// Like Ottla's client, write to the leader directly.
	for connection.ConnectedServerName() != must(stream.Info(ctx)).Cluster.Leader {
		connection = must(nats.Connect(*servers))
	}
	client := must(jetstream.New(connection))

	var count atomic.Int64
	var running sync.WaitGroup
	started := time.Now()
	for writer := range *writers {
		running.Add(1)
		go func() {
			defer running.Done()
			versions := make([]uint64, *keys / *writers)
			for time.Since(started).Seconds() < float64(*seconds) {
				index := rand.IntN(len(versions))
				subject := fmt.Sprintf("key.%d", writer*len(versions)+index)
				expected := jetstream.WithExpectLastSequencePerSubject(versions[index])
				versions[index] = must(client.Publish(ctx, subject, value, expected)).Sequence
				count.Add(1)
			}
		}()
	}
	running.Wait()
	fmt.Println(float64(count.Load()) / time.Since(started).Seconds())
}
