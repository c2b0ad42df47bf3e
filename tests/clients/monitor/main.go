// A monitoring tool that predates KIP-848 (sarama of January 2023). It sends the same requests and versions as
// kafka_exporter, and prints one line per group: its members, their partitions of a topic, and the committed offsets.
package main

import (
	"fmt"
	"log"
	"maps"
	"os"
	"slices"

	"github.com/Shopify/sarama"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	address, topic := os.Args[1], os.Args[2]
	config := sarama.NewConfig()
	config.Version = sarama.V2_0_0_0
	client := must(sarama.NewClient([]string{address}, config))
	for _, known := range client.Brokers() {
		broker := must(client.Broker(known.ID()))
		names := slices.Sorted(maps.Keys(must(broker.ListGroups(&sarama.ListGroupsRequest{})).Groups))
		for _, group := range must(broker.DescribeGroups(&sarama.DescribeGroupsRequest{Groups: names})).Groups {
			fmt.Printf("%s: %s, %d members read %v, at %v\n", group.GroupId, group.State, len(group.Members),
				assigned(group, topic), offsets(broker, group.GroupId, topic, must(client.Partitions(topic))))
		}
	}
}

func assigned(group *sarama.GroupDescription, topic string) (partitions []int32) {
	for _, member := range group.Members {
		partitions = append(partitions, must(member.GetMemberAssignment()).Topics[topic]...)
	}
	slices.Sort(partitions)
	return partitions
}

func offsets(broker *sarama.Broker, group, topic string, partitions []int32) (found []int64) {
	request := sarama.OffsetFetchRequest{ConsumerGroup: group, Version: 1}
	for _, partition := range partitions {
		request.AddPartition(topic, partition)
	}
	response := must(broker.FetchOffset(&request))
	for _, partition := range partitions {
		block := response.GetBlock(topic, partition)
		if block.Err != sarama.ErrNoError {
			log.Fatal(block.Err)
		}
		found = append(found, block.Offset)
	}
	return found
}
