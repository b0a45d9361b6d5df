// The registry client of franz-go. test_clients.py describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/linkedin/goavro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	Quantity int    `json:"quantity"`
	Item     string `json:"item"`
}

var (
	ctx    = context.Background()
	header sr.ConfluentHeader
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func newMessage(schema string, index int) proto.Message {
	sources := protocompile.SourceAccessorFromMap(map[string]string{"order.proto": schema})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	return dynamicpb.NewMessage(must(compiler.Compile(ctx, "order.proto"))[0].Messages().Get(index))
}

func encode(schema sr.SubjectSchema, value order) []byte {
	payload := must(json.Marshal(value))
	var index []int
	switch schema.Type {
	case sr.TypeAvro:
		codec := must(goavro.NewCodec(schema.Schema.Schema))
		native, _, err := codec.NativeFromTextual(payload)
		check(err)
		payload = must(codec.BinaryFromNative(nil, native))
	case sr.TypeProtobuf:
		message := newMessage(schema.Schema.Schema, 0)
		check(protojson.Unmarshal(payload, message))
		payload, index = must(proto.Marshal(message)), []int{0}
	}
	return append(must(header.AppendEncode(nil, schema.ID, index)), payload...)
}

func decode(registry *sr.Client, data []byte) (value order) {
	id, payload, err := header.DecodeID(data)
	check(err)
	switch schema := must(registry.SchemaByID(ctx, id)); schema.Type {
	case sr.TypeAvro:
		native, _, err := must(goavro.NewCodec(schema.Schema)).NativeFromBinary(payload)
		check(err)
		payload = must(json.Marshal(native))
	case sr.TypeProtobuf:
		index, rest, err := header.DecodeIndex(payload, 1)
		check(err)
		message := newMessage(schema.Schema, index[0])
		check(proto.Unmarshal(rest, message))
		payload = must(protojson.Marshal(message))
	}
	check(json.Unmarshal(payload, &value))
	return value
}

func main() {
	var task struct {
		Name, Kafka, URL string
		Schemas          map[string]string
	}
	check(json.Unmarshal([]byte(os.Args[1]), &task))
	registry := must(sr.NewClient(sr.URLs(task.URL)))
	brokers := kgo.SeedBrokers(strings.Split(task.Kafka, ",")...)
	producer := must(kgo.NewClient(brokers))
	var topics []string
	for topic, text := range task.Schemas {
		schema := sr.Schema{Schema: text}
		check(schema.Type.UnmarshalText([]byte(topic)))
		value := encode(must(registry.CreateSchema(ctx, topic+"-value", schema)), order{2, task.Name})
		check(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr())
		topics = append(topics, topic)
	}
	fmt.Println("written")

	consumer := must(kgo.NewClient(brokers, kgo.ConsumeTopics(topics...)))
	for {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			value := decode(registry, record.Value)
			fmt.Println(record.Topic, value.Quantity, value.Item)
		}
	}
}
