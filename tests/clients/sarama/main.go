// Runs the client test scenario with sarama.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

var (
	bootstrap, topic = os.Args[1], os.Args[2]
	codecs           = []sarama.CompressionCodec{
		sarama.CompressionNone, sarama.CompressionGZIP, sarama.CompressionSnappy,
		sarama.CompressionLZ4, sarama.CompressionZSTD,
	}
)

func main() {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Producer.Return.Successes = true
	if user, secured := os.LookupEnv("KAFKA_USER"); secured {
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("KAFKA_CA"))))
		config.Net.TLS.Enable = true
		config.Net.TLS.Config = &tls.Config{RootCAs: trusted}
		// SCRAM would need another library.
		config.Net.SASL.Enable = true
		config.Net.SASL.User, config.Net.SASL.Password = user, os.Getenv("KAFKA_PASSWORD")
	}
	client := must(sarama.NewClient([]string{bootstrap}, config))
	admin := must(sarama.NewClusterAdminFromClient(client))
	defer admin.Close()

	must(0, admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
	forever := "-1"
	keep := map[string]sarama.IncrementalAlterConfigsEntry{
		"retention.ms": {Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &forever},
	}
	must(0, admin.IncrementalAlterConfig(sarama.TopicResource, topic, keep, false))

	for second, codec := range codecs {
		config.Producer.Compression = codec
		producer := must(sarama.NewSyncProducer([]string{bootstrap}, config))
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{
			Topic:     topic,
			Key:       sarama.StringEncoder(codec.String()),
			Value:     sarama.StringEncoder(strings.Repeat("letter ", 100)),
			Headers:   []sarama.RecordHeader{{Key: []byte("from"), Value: []byte("K.")}},
			Timestamp: time.Unix(int64(second+1), 0),
		})
		must(0, err)
		producer.Close()
	}

	_, listed := must(admin.ListTopics())[topic]
	fmt.Println("listed:", listed)
	for _, partition := range must(admin.DescribeTopics([]string{topic}))[0].Partitions {
		fmt.Println("described:", partition.ID, partition.Leader, partition.Replicas)
	}
	resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{"retention.ms"}}
	fmt.Println("configured:", must(admin.DescribeConfig(resource))[0].Value)

	fmt.Println("by assignment:")
	consumer := must(sarama.NewConsumerFromClient(client))
	partition := must(consumer.ConsumePartition(topic, 0, sarama.OffsetOldest))
	read(partition.Messages())
	partition.Close()
	fmt.Println("at 3 s:", must(client.GetOffset(topic, 0, 3000)))

	fmt.Println("by group:")
	group := must(sarama.NewConsumerGroupFromClient(topic, client))
	must(0, group.Consume(context.Background(), []string{topic}, reader{}))
	group.Close()
	committed := must(admin.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}})).GetBlock(topic, 0)
	fmt.Println("committed:", committed.Offset, committed.Metadata)

	// Pattern subscription is skipped because sarama does not support it.

	fmt.Println("in transactions:")
	config.Producer.Transaction.ID = topic
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	producer := must(sarama.NewSyncProducer([]string{bootstrap}, config))
	for _, word := range []string{"aborted", "committed"} {
		must(0, producer.BeginTxn())
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(word)})
		must(0, err)
		offsets := map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: 0, Offset: 3}}}
		must(0, producer.AddOffsetsToTxn(offsets, topic))
		if word == "aborted" {
			must(0, producer.AbortTxn())
		} else {
			must(0, producer.CommitTxn())
		}
	}
	producer.Close()
	partition = must(consumer.ConsumePartition(topic, 0, int64(len(codecs))))
	message := <-partition.Messages()
	fmt.Printf("  %d %s\n", message.Offset, message.Value)
	partition.Close()
	committed = must(admin.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}})).GetBlock(topic, 0)
	fmt.Println("committed:", committed.Offset)

	must(0, admin.DeleteTopic(topic))
	fmt.Println("deleted")
}

// Prints one record for each codec.
func read(messages <-chan *sarama.ConsumerMessage) {
	for range codecs {
		message := <-messages
		fmt.Printf("  %d %d %s %.20s %s\n",
			message.Offset, message.Timestamp.Unix(), message.Key, message.Value, message.Headers[0].Value)
	}
}

// The sarama.ConsumerGroupHandler that reads the assigned partitions.
type reader struct{}

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	read(claim.Messages())
	session.MarkOffset(topic, 0, 5, "read by K.")
	session.Commit()
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
