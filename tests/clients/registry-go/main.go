// Runs the schema registry scenario with franz-go. Its sr package leaves the encoding of values to the application.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

// In the strings of a format, NS stands for the namespace.
type format struct {
	schemaType                        sr.SchemaType
	topic, reference, customer, order string
	index                             []int
	encode                            func(name string) string
}

var formats = []format{{
	schemaType: sr.TypeAvro, topic: "NS-avro", reference: "NS.Customer",
	customer: `{"namespace":"NS","type":"record","name":"Customer","fields":[{"type":{"type":"string"},"name":"name"}]}`,
	order:    `{"namespace":"NS","type":"record","name":"Order","fields":[{"type":"NS.Customer","name":"customer"}]}`,
	encode:   func(name string) string { return fmt.Sprintf("%c%s", 2*len(name), name) },
}, {
	schemaType: sr.TypeJSON, topic: "NS-json", reference: "NS.json",
	customer: `{ "type": "object", "properties": { "name": { "type": "string" } } }`,
	order:    `{ "type": "object", "properties": { "customer": { "$ref": "NS.json" } } }`,
	encode:   func(name string) string { return fmt.Sprintf(`{"customer":{"name":%q}}`, name) },
}, {
	schemaType: sr.TypeProtobuf, topic: "NS-protobuf", reference: "NS/customer.proto", index: []int{0},
	customer: `syntax = "proto3"; package NS; message Customer { string name = 1; }`,
	order:    `syntax = "proto3"; package NS; import "NS/customer.proto"; message Order { Customer customer = 1; }`,
	encode:   func(name string) string { return fmt.Sprintf("\x0a%c\x0a%c%s", len(name)+2, len(name), name) },
}}

var (
	ctx      = context.Background()
	brokers  = kgo.SeedBrokers(strings.Split(os.Args[1], ",")...)
	registry = must(sr.NewClient(sr.URLs(strings.Split(os.Args[2], ",")...)))
	header   sr.ConfluentHeader
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// The client does not retry while a leader is elected.
func register(subject string, schema sr.Schema) int {
	for {
		created, err := registry.CreateSchema(ctx, subject, schema)
		if response, ok := errors.AsType[*sr.ResponseError](err); err == nil || ok && response.StatusCode < 500 {
			return must(created.ID, err)
		}
		fmt.Fprintln(os.Stderr, err)
		time.Sleep(200 * time.Millisecond)
	}
}

func produce(f format) {
	// The response has the field "warning", which Confluent's API does not define.
	register("warning", sr.Schema{Type: sr.TypeJSON, Schema: `{"pattern":"^(a)\\1"}`})
	register(f.reference, sr.Schema{Type: f.schemaType, Schema: f.customer})
	references := []sr.SchemaReference{{Name: f.reference, Subject: f.reference, Version: 1}}
	id := register(f.topic+"-value", sr.Schema{Type: f.schemaType, Schema: f.order, References: references})
	value := append(must(header.AppendEncode(nil, id, f.index)), f.encode("go")...)
	client := must(kgo.NewClient(brokers))
	defer client.Close()
	check(client.ProduceSync(ctx, &kgo.Record{Topic: f.topic, Value: value}).FirstErr())
}

// Checks the schema of a record, and returns the name of its customer.
func decode(f format, record *kgo.Record) string {
	data := record.Value
	if len(record.Headers) > 0 {
		data = slices.Concat(record.Headers[0].Value, data)
	}
	id, guid, body, err := header.DecodeIDOrGUID(data)
	check(err)
	var schema sr.Schema
	if guid == "" {
		schema = must(registry.SchemaByID(ctx, id))
	} else {
		schema = must(registry.SchemaByGUID(ctx, guid)).Schema
	}
	if schema.Type != f.schemaType || schema.References[0].Subject != f.reference {
		panic(fmt.Sprintf("unexpected schema %+v", schema))
	}
	if f.index != nil {
		_, body, err = header.DecodeIndex(body, 1)
		check(err)
	}
	for _, name := range []string{"go", "header", "javascript", "python"} {
		if strings.ReplaceAll(string(body), ": ", ":") == f.encode(name) {
			return name
		}
	}
	panic(fmt.Sprintf("unexpected value %q", body))
}

func consume(f format) {
	client := must(kgo.NewClient(brokers, kgo.ConsumeTopics(f.topic)))
	defer client.Close()
	names := map[string]bool{}
	for len(names) < 4 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { names[decode(f, record)] = true })
	}
	fmt.Printf("read %s: %s\n", f.topic, strings.Join(slices.Sorted(maps.Keys(names)), " "))
}

func main() {
	commands := map[string]func(format){"produce": produce, "consume": consume}
	for {
		var command, namespace string
		if _, err := fmt.Scanln(&command, &namespace); err != nil {
			return
		}
		for _, f := range formats {
			for _, text := range []*string{&f.topic, &f.reference, &f.customer, &f.order} {
				*text = strings.ReplaceAll(*text, "NS", namespace)
			}
			commands[command](f)
		}
		fmt.Println("finished", command, namespace)
	}
}
