// The driver for kafka-go. Its additional command produce-conn writes with the low-level Conn.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"matrix/driver"
)

func main() {
	c := driver.Parse()
	if c.TLS != nil {
		mechanism := map[string]sasl.Mechanism{
			"PLAIN":         plain.Mechanism{Username: c.User, Password: c.Password},
			"SCRAM-SHA-256": driver.Must(scram.Mechanism(scram.SHA256, c.User, c.Password)),
			"SCRAM-SHA-512": driver.Must(scram.Mechanism(scram.SHA512, c.User, c.Password)),
		}[c.Mechanism]
		kafka.DefaultTransport = &kafka.Transport{TLS: c.TLS, SASL: mechanism}
		kafka.DefaultDialer.TLS, kafka.DefaultDialer.SASLMechanism = c.TLS, mechanism
	}
	ctx := context.Background()
	switch c.Name {
	case "produce":
		writer := kafka.Writer{Addr: kafka.TCP(c.Brokers...), Topic: c.Topic}
		driver.Check(writer.Compression.UnmarshalText([]byte(c.Argument)))
		driver.Produce(func(words []string) error { return writer.WriteMessages(ctx, messages(words)...) })
		driver.Check(writer.Close())
	case "produce-conn":
		conn := driver.Must(kafka.DialLeader(ctx, "tcp", c.Brokers[0], c.Topic, 0))
		driver.Produce(func(words []string) error {
			batch := messages(words)
			// Conn takes the last record's timestamp for the maximum of the batch.
			batch[len(batch)-1].Time = time.Now().Add(-time.Minute)
			_, err := conn.WriteMessages(batch...)
			return err
		})
	case "consume":
		consume(c)
	default:
		administer(ctx, c)
	}
}

func messages(words []string) (batch []kafka.Message) {
	for _, word := range words {
		batch = append(batch, kafka.Message{Key: []byte(word), Value: []byte(word)})
	}
	return batch
}

// A Reader starts at the earliest offset by default.
func consume(c driver.Command) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: c.Brokers, GroupID: c.Topic, Topic: c.Topic, ErrorLogger: log.Default(),
	})
	for ctx := driver.UntilEOF(); ctx.Err() == nil; {
		// ReadMessage would drop a message whose commit fails.
		message, err := reader.FetchMessage(ctx)
		if err == nil {
			fmt.Println(string(message.Value))
			err = reader.CommitMessages(context.Background(), message)
		}
		if err != nil {
			log.Print(err)
		}
	}
	driver.Check(reader.Close())
}

func administer(ctx context.Context, c driver.Command) {
	client := kafka.Client{Addr: kafka.TCP(c.Brokers...)}
	switch c.Name {
	case "reset":
		request := kafka.OffsetCommitRequest{
			GroupID: c.Topic, GenerationID: -1,
			Topics: map[string][]kafka.OffsetCommit{c.Topic: {{Offset: kafka.FirstOffset}}},
		}
		driver.Check(driver.Must(client.OffsetCommit(ctx, &request)).Topics[c.Topic][0].Error)
	case "create":
		request := kafka.CreateTopicsRequest{
			Topics: []kafka.TopicConfig{{Topic: c.Topic, NumPartitions: 2, ReplicationFactor: 3}},
		}
		driver.Check(driver.Must(client.CreateTopics(ctx, &request)).Errors[c.Topic])
	case "grow":
		request := kafka.CreatePartitionsRequest{
			Topics: []kafka.TopicPartitionsConfig{{Name: c.Topic, Count: 3}},
		}
		driver.Check(driver.Must(client.CreatePartitions(ctx, &request)).Errors[c.Topic])
	case "alter":
		request := kafka.AlterConfigsRequest{Resources: []kafka.AlterConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: c.Topic,
			Configs: []kafka.AlterConfigRequestConfig{{Name: driver.Retention, Value: c.Argument}},
		}}}
		for _, err := range driver.Must(client.AlterConfigs(ctx, &request)).Errors {
			driver.Check(err)
		}
	case "describe":
		request := kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: c.Topic,
			ConfigNames: []string{driver.Retention},
		}}}
		resource := driver.Must(client.DescribeConfigs(ctx, &request)).Resources[0]
		driver.Check(resource.Error)
		fmt.Println(resource.ConfigEntries[0].ConfigValue)
	case "list":
		for _, topic := range driver.Must(client.Metadata(ctx, &kafka.MetadataRequest{})).Topics {
			fmt.Println(topic.Name)
		}
	case "delete":
		request := kafka.DeleteTopicsRequest{Topics: []string{c.Topic}}
		driver.Check(driver.Must(client.DeleteTopics(ctx, &request)).Errors[c.Topic])
	default:
		log.Fatal("unknown command ", c.Name)
	}
}
