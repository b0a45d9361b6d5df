// The driver for sarama.
package main

import (
	"errors"
	"fmt"
	"log"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"

	"matrix/driver"
)

func main() {
	c := driver.Parse()
	sarama.Logger = log.Default()
	config := sarama.NewConfig()
	if c.TLS != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, c.TLS
		sasl := &config.Net.SASL
		sasl.Enable, sasl.User, sasl.Password = true, c.User, c.Password
		sasl.Mechanism = sarama.SASLMechanism(c.Mechanism)
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
			if c.Mechanism == sarama.SASLTypeSCRAMSHA256 {
				return &scramClient{hash: scram.SHA256}
			}
			return &scramClient{hash: scram.SHA512}
		}
	}
	switch c.Name {
	case "produce":
		produce(c, config)
	case "consume":
		consume(c, config)
	case "reset":
		reset(c, config)
	default:
		administer(c, config)
	}
}

type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *scramClient) Begin(user, password, authzID string) error {
	s.ClientConversation = driver.Must(s.hash.NewClient(user, password, authzID)).NewConversation()
	return nil
}

func produce(c driver.Command, config *sarama.Config) {
	driver.Check(config.Producer.Compression.UnmarshalText([]byte(c.Argument)))
	// sarama requires these settings for a SyncProducer and for zstd.
	config.Producer.Return.Successes = true
	if c.Argument == "zstd" && !config.Version.IsAtLeast(sarama.V2_1_0_0) {
		config.Version = sarama.V2_1_0_0
	}
	producer := driver.Must(sarama.NewSyncProducer(c.Brokers, config))
	driver.Produce(func(words []string) error {
		var messages []*sarama.ProducerMessage
		for _, word := range words {
			data := sarama.StringEncoder(word)
			messages = append(messages, &sarama.ProducerMessage{Topic: c.Topic, Key: data, Value: data})
		}
		err := producer.SendMessages(messages)
		var causes sarama.ProducerErrors
		if errors.As(err, &causes) {
			return causes[0]
		}
		return err
	})
	driver.Check(producer.Close())
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		fmt.Println(string(message.Value))
	}
	return nil
}

func consume(c driver.Command, config *sarama.Config) {
	if c.Argument == "earliest" {
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
	}
	group := driver.Must(sarama.NewConsumerGroup(c.Brokers, c.Topic, config))
	// Consume returns at the end of each session.
	for ctx := driver.UntilEOF(); ctx.Err() == nil; {
		if err := group.Consume(ctx, []string{c.Topic}, printer{}); err != nil {
			log.Print(err)
		}
	}
	driver.Check(group.Close())
}

func reset(c driver.Command, config *sarama.Config) {
	client := driver.Must(sarama.NewClient(c.Brokers, config))
	manager := driver.Must(sarama.NewOffsetManagerFromClient(c.Topic, client))
	oldest := driver.Must(client.GetOffset(c.Topic, 0, sarama.OffsetOldest))
	driver.Must(manager.ManagePartition(c.Topic, 0)).ResetOffset(oldest, "")
	driver.Check(manager.Close())
}

func administer(c driver.Command, config *sarama.Config) {
	admin := driver.Must(sarama.NewClusterAdmin(c.Brokers, config))
	switch c.Name {
	case "create":
		detail := sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 3}
		driver.Check(admin.CreateTopic(c.Topic, &detail, false))
	case "grow":
		driver.Check(admin.CreatePartitions(c.Topic, 3, nil, false))
	case "alter":
		entries := map[string]*string{driver.Retention: &c.Argument}
		driver.Check(admin.AlterConfig(sarama.TopicResource, c.Topic, entries, false))
	case "describe":
		resource := sarama.ConfigResource{
			Type: sarama.TopicResource, Name: c.Topic, ConfigNames: []string{driver.Retention},
		}
		fmt.Println(driver.Must(admin.DescribeConfig(resource))[0].Value)
	case "list":
		for name := range driver.Must(admin.ListTopics()) {
			fmt.Println(name)
		}
	case "delete":
		driver.Check(admin.DeleteTopic(c.Topic))
	default:
		log.Fatal("unknown command ", c.Name)
	}
}
