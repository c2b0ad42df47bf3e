// Produces each line of input to a topic, and prints what a group with the topic's name receives.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, topic := context.Background(), os.Args[2]
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.DefaultProduceTopic(topic),
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(topic),
		kgo.AutoCommitInterval(500*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for {
			fetches := client.PollFetches(ctx)
			fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
			fetches.EachRecord(func(record *kgo.Record) { fmt.Printf("received %s\n", record.Value) })
		}
	}()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if err := client.ProduceSync(ctx, kgo.StringRecord(input.Text())).FirstErr(); err != nil {
			log.Fatal(err)
		}
	}
}
