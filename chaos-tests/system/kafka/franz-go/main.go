// Writes lines `key:value`, or prints the values that a group member reads:
// `franz-go produce|consume BOOTSTRAP TOPIC [GROUP]`. KAFKA_LOGIN=`MECHANISM USER PASSWORD_OR_TOKEN CA_FILE`.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	what, bootstrap, topic := os.Args[1], os.Args[2], os.Args[3]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(bootstrap, ",")...)}
	if what == "consume" {
		options = append(options,
			kgo.ConsumerGroup(os.Args[4]), kgo.ConsumeTopics(topic),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second))
	}
	if login := strings.Fields(os.Getenv("KAFKA_LOGIN")); len(login) == 4 {
		options = append(options, secured(login)...)
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if what == "consume" {
		consume(client)
	}
	produce(client, topic)
}

func secured(login []string) []kgo.Opt {
	ca, err := os.ReadFile(login[3])
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	mechanisms := map[string]sasl.Mechanism{
		"OAUTHBEARER":   oauth.Auth{Token: login[2]}.AsMechanism(),
		"PLAIN":         plain.Auth{User: login[1], Pass: login[2]}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: login[1], Pass: login[2]}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: login[1], Pass: login[2]}.AsSha512Mechanism(),
	}
	return []kgo.Opt{
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(mechanisms[login[0]]),
	}
}

func produce(client *kgo.Client, topic string) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), ":")
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func consume(client *kgo.Client) {
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) {
			fmt.Println(string(record.Value))
		})
	}
}
