// Runs the client test scenario with kafka-go.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

var (
	ctx              = context.Background()
	bootstrap, topic = os.Args[1], os.Args[2]
	codecs           = []kafka.Compression{0, kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd}
)

func main() {
	client := &kafka.Client{Addr: kafka.TCP(bootstrap)}
	created := must(client.CreateTopics(ctx, &kafka.CreateTopicsRequest{
		Topics: []kafka.TopicConfig{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}},
	}))
	must(0, created.Errors[topic])
	altered := must(client.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic,
			ResourceName: topic,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{
				{Name: "retention.ms", Value: "-1", ConfigOperation: kafka.ConfigOperationSet},
			},
		}},
	}))
	must(0, altered.Resources[0].Error)

	for second, codec := range codecs {
		writer := &kafka.Writer{Addr: kafka.TCP(bootstrap), Topic: topic, Compression: codec, BatchSize: 1}
		must(0, writer.WriteMessages(ctx, kafka.Message{
			Key:     []byte(codec.String()),
			Value:   []byte(strings.Repeat("letter ", 100)),
			Headers: []kafka.Header{{Key: "from", Value: []byte("K.")}},
			Time:    time.Unix(int64(second+1), 0),
		}))
		writer.Close()
	}

	listed := false
	for _, found := range must(client.Metadata(ctx, &kafka.MetadataRequest{})).Topics {
		listed = listed || found.Name == topic
	}
	fmt.Println("listed:", listed)
	metadata := must(client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic}}))
	for _, partition := range metadata.Topics[0].Partitions {
		fmt.Println("described:", partition.ID, partition.Leader.ID, len(partition.Replicas))
	}
	described := must(client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"retention.ms"},
		}},
	}))
	fmt.Println("configured:", described.Resources[0].ConfigEntries[0].ConfigValue)

	fmt.Println("by assignment:")
	read(kafka.ReaderConfig{Topic: topic})
	found := must(client.ListOffsets(ctx, &kafka.ListOffsetsRequest{
		Topics: map[string][]kafka.OffsetRequest{topic: {kafka.TimeOffsetOf(0, time.Unix(3, 0))}},
	}))
	for offset := range found.Topics[topic][0].Offsets {
		fmt.Println("at 3 s:", offset)
	}

	fmt.Println("by group:")
	read(kafka.ReaderConfig{GroupID: topic, GroupTopics: []string{topic}, StartOffset: kafka.FirstOffset})
	must(client.OffsetCommit(ctx, &kafka.OffsetCommitRequest{
		GroupID: topic, GenerationID: -1,
		Topics: map[string][]kafka.OffsetCommit{topic: {{Offset: 5, Metadata: "read by K."}}},
	}))
	committed := must(client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{
		GroupID: topic, Topics: map[string][]int{topic: {0}},
	}))
	fmt.Println("committed:", committed.Topics[topic][0].CommittedOffset, committed.Topics[topic][0].Metadata)

	// Pattern subscription and transactions are skipped because kafka-go's readers and writers lack them.

	deleted := must(client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}}))
	must(0, deleted.Errors[topic])
	fmt.Println("deleted")
}

// Prints one record for each codec.
func read(config kafka.ReaderConfig) {
	config.Brokers = []string{bootstrap}
	config.MaxWait = 100 * time.Millisecond // closing a reader waits for its pending fetch
	reader := kafka.NewReader(config)
	defer reader.Close()
	for range codecs {
		message := must(reader.FetchMessage(ctx))
		fmt.Printf("  %d %d %s %.20s %s\n",
			message.Offset, message.Time.Unix(), message.Key, message.Value, message.Headers)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
