// Runs the client test scenario with franz-go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	ctx              = context.Background()
	bootstrap, topic = os.Args[1], os.Args[2]
	codecs           = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	compression      = map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
)

func main() {
	admin := kadm.NewClient(client())
	defer admin.Close()
	must(admin.CreateTopic(ctx, 1, 1, nil, topic))
	keep := kadm.AlterConfig{Name: "retention.ms", Value: kadm.StringPtr("-1")}
	must(must(admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{keep}, topic)).On(topic, nil))

	for second, codec := range codecs {
		producer := client(kgo.ProducerBatchCompression(compression[codec]))
		must(producer.ProduceSync(ctx, &kgo.Record{
			Topic:     topic,
			Key:       []byte(codec),
			Value:     []byte(strings.Repeat("letter ", 100)),
			Headers:   []kgo.RecordHeader{{Key: "from", Value: []byte("K.")}},
			Timestamp: time.Unix(int64(second+1), 0),
		}).First())
		producer.Close()
	}

	fmt.Println("listed:", must(admin.ListTopics(ctx)).Has(topic))
	for _, partition := range must(admin.ListTopics(ctx, topic))[topic].Partitions.Sorted() {
		fmt.Println("described:", partition.Partition, partition.Leader, partition.Replicas)
	}
	configs := must(must(admin.DescribeTopicConfigs(ctx, topic)).On(topic, nil))
	for _, config := range configs.Configs {
		if config.Key == "retention.ms" {
			fmt.Println("configured:", config.MaybeValue())
		}
	}

	fmt.Println("by assignment:")
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}
	read(client(kgo.ConsumePartitions(start)))
	found, _ := must(admin.ListOffsetsAfterMilli(ctx, 3000, topic)).Lookup(topic, 0)
	fmt.Println("at 3 s:", found.Offset)

	fmt.Println("by group:")
	atStart := kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())
	read(client(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), atStart))
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: topic, At: 5, LeaderEpoch: -1, Metadata: "read by K."})
	must(admin.CommitOffsets(ctx, topic, offsets))
	committed, _ := must(admin.FetchOffsets(ctx, topic)).Lookup(topic, 0)
	fmt.Println("committed:", committed.At, committed.Metadata)

	fmt.Println("by pattern:")
	read(client(kgo.ConsumerGroup(topic+"-pattern"), kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+topic+"$"), atStart))

	fmt.Println("by a group whose partitions the broker assigns:")
	read(client(kgo.ConsumerGroup(topic+"-assigned"), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(), atStart))

	fmt.Println("in transactions:")
	copyLetters(kgo.TryAbort)
	copyLetters(kgo.TryCommit)
	committed, _ = must(admin.FetchOffsets(ctx, topic+"-copied")).Lookup(topic, 0)
	fmt.Println("committed:", committed.At)
	last := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(int64(len(codecs)))}}
	reader := client(kgo.ConsumePartitions(last), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	reader.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
		fmt.Printf("  %d %s\n", record.Offset, record.Value)
	})
	reader.Close()

	must(admin.DeleteTopic(ctx, topic))
	fmt.Println("deleted")
}

// Consumes all records in a group and produces one record, in a single transaction.
func copyLetters(end kgo.TransactionEndTry) {
	session := must(kgo.NewGroupTransactSession(append(servers(), kgo.TransactionalID(topic),
		kgo.ConsumerGroup(topic+"-copied"), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)...))
	defer session.Close()
	for read := 0; read < len(codecs); {
		read += session.PollFetches(ctx).NumRecords()
	}
	must(0, session.Begin())
	must(session.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(fmt.Sprint("answer, to commit: ", end))}).First())
	fmt.Println("  committed:", must(session.End(ctx, end)))
}

func client(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, servers()...)...))
}

func servers() []kgo.Opt {
	user, secured := os.LookupEnv("KAFKA_USER")
	if !secured {
		return []kgo.Opt{kgo.SeedBrokers(bootstrap)}
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("KAFKA_CA"))))
	_, isToken := os.LookupEnv("KAFKA_TOKEN")
	login := scram.Auth{User: user, Pass: os.Getenv("KAFKA_PASSWORD"), IsToken: isToken}
	return []kgo.Opt{
		kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}), kgo.SASL(login.AsSha512Mechanism()),
	}
}

// Prints one record for each codec and closes the consumer.
func read(consumer *kgo.Client) {
	defer consumer.Close()
	for seen := 0; seen < len(codecs); {
		fetches := consumer.PollFetches(ctx)
		must(0, fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Printf("  %d %d %s %.20s %s\n",
				record.Offset, record.Timestamp.Unix(), record.Key, record.Value, record.Headers)
			seen++
		})
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
