// Letters produces a record, and consumes it as a member of a consumer group.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	server := "localhost:9092"
	if len(os.Args) > 1 {
		server = os.Args[1]
	}
	if err := run(context.Background(), server); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, server string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(server),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("castle-go"),
		kgo.ConsumeTopics("letters-go"),
		kgo.DisableAutoCommit(),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	letter := &kgo.Record{Topic: "letters-go", Key: []byte("Klamm"), Value: []byte("Dear Mr. Land Surveyor,")}
	if err := client.ProduceSync(ctx, letter).FirstErr(); err != nil {
		return err
	}

	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return err
	}
	for _, record := range fetches.Records() {
		fmt.Printf("%d %s: %s\n", record.Offset, record.Key, record.Value)
	}
	return client.CommitUncommittedOffsets(ctx)
}
