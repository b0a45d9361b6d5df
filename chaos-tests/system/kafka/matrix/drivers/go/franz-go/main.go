// The driver for franz-go.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"matrix/driver"
)

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func main() {
	ctx := context.Background()
	switch c := driver.Parse(); c.Name {
	case "produce":
		produce(ctx, c)
	case "consume":
		consume(c)
	default:
		administer(ctx, c)
	}
}

func connect(c driver.Command, options ...kgo.Opt) *kgo.Client {
	if c.TLS != nil {
		mechanism := map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: c.User, Pass: c.Password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: c.User, Pass: c.Password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: c.User, Pass: c.Password}.AsSha512Mechanism(),
		}[c.Mechanism]
		options = append(options, kgo.DialTLSConfig(c.TLS), kgo.SASL(mechanism))
	}
	return driver.Must(kgo.NewClient(append(options, kgo.SeedBrokers(c.Brokers...))...))
}

func produce(ctx context.Context, c driver.Command) {
	client := connect(c, kgo.DefaultProduceTopic(c.Topic), kgo.ProducerBatchCompression(codecs[c.Argument]))
	defer client.Close()
	driver.Produce(func(words []string) error {
		var records []*kgo.Record
		for _, word := range words {
			records = append(records, kgo.KeyStringRecord(word, word))
		}
		return client.ProduceSync(ctx, records...).FirstErr()
	})
}

// A consumer starts at the earliest offset by default.
func consume(c driver.Command) {
	client := connect(c, kgo.ConsumerGroup(c.Topic), kgo.ConsumeTopics(c.Topic))
	defer client.Close()
	for ctx := driver.UntilEOF(); ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
	driver.Check(client.CommitUncommittedOffsets(context.Background()))
}

func administer(ctx context.Context, c driver.Command) {
	admin := kadm.NewClient(connect(c))
	switch c.Name {
	case "reset":
		start := driver.Must(admin.ListStartOffsets(ctx, c.Topic))
		driver.Check(admin.CommitAllOffsets(ctx, c.Topic, start.Offsets()))
	case "create":
		driver.Must(admin.CreateTopic(ctx, 2, 3, nil, c.Topic))
	case "grow":
		driver.Check(driver.Must(admin.UpdatePartitions(ctx, 3, c.Topic))[c.Topic].Err)
	case "alter":
		changes := []kadm.AlterConfig{{Name: driver.Retention, Value: &c.Argument}}
		driver.Check(driver.Must(admin.AlterTopicConfigs(ctx, changes, c.Topic))[0].Err)
	case "describe":
		for _, config := range driver.Must(admin.DescribeTopicConfigs(ctx, c.Topic))[0].Configs {
			if config.Key == driver.Retention {
				fmt.Println(config.MaybeValue())
			}
		}
	case "list":
		for name := range driver.Must(admin.ListTopics(ctx)) {
			fmt.Println(name)
		}
	case "delete":
		driver.Check(driver.Must(admin.DeleteTopics(ctx, c.Topic))[c.Topic].Err)
	default:
		log.Fatal("unknown command ", c.Name)
	}
}
