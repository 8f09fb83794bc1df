package main

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaWrite keeps franz-go's defaults of idempotence and acks=all. The options save CPU time.
func kafkaWrite(topic string, count int) error {
	client := must(kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BROKER")), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(20*time.Millisecond)))
	defer client.Close()
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	for record := range records(count) {
		client.Produce(ctx, &kgo.Record{Key: record.keyBytes, Value: record.data}, check)
	}
	return client.Flush(ctx)
}

func kafkaRead(topic string, count int) error {
	group := fmt.Sprint("rates-", os.Getpid())
	client := must(kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BROKER")), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group)))
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			readBytes += len(record.Key) + len(record.Value)
			count--
		})
	}
	return client.CommitUncommittedOffsets(ctx)
}
