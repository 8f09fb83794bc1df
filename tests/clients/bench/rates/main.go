// Prints the seconds of one turn of bench_libraries.py: `rates JOB STREAM COUNT`.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"anabranch"
)

const batch = 500

var (
	ctx     = context.Background()
	entries []types.PutRecordsRequestEntry
	sdk     = kinesis.New(kinesis.Options{
		Region:       "us-east-1",
		BaseEndpoint: new(os.Getenv("ANABRANCH_ENDPOINT")),
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "any", SecretAccessKey: "any"}, nil
		}),
	})
)

func main() {
	for number := range batch {
		data := make([]byte, 1000)
		rand.Read(data)
		entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint("key-", number)), Data: data})
	}
	jobs := map[string]func(string, int) error{
		"library-write": libraryWrite, "sdk-write": sdkWrite, "library-read": libraryRead, "sdk-read": sdkRead,
	}
	started := time.Now()
	if err := jobs[os.Args[1]](os.Args[2], must(strconv.Atoi(os.Args[3]))); err != nil {
		log.Fatal(err)
	}
	fmt.Println(time.Since(started).Seconds())
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func libraryWrite(stream string, count int) error {
	producer := must(anabranch.NewProducer(stream, anabranch.ProducerOptions{}))
	for number := range count {
		entry := entries[number%batch]
		must(producer.Put(ctx, *entry.PartitionKey, entry.Data))
	}
	return producer.Close(ctx)
}

// sdkWrite makes one call at a time, because concurrent calls would reorder a key's records.
func sdkWrite(stream string, count int) error {
	for range count / batch {
		response := must(sdk.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: &stream, Records: entries}))
		if *response.FailedRecordCount > 0 {
			return fmt.Errorf("%d records failed", *response.FailedRecordCount)
		}
	}
	return nil
}

func libraryRead(stream string, count int) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	return anabranch.Worker{Stream: stream, Group: fmt.Sprint("rates-", os.Getpid())}.Run(running, func(context.Context, anabranch.Record) error {
		if count--; count == 0 {
			stop()
		}
		return nil
	})
}

func sdkRead(stream string, count int) error {
	var total atomic.Int64
	var readers sync.WaitGroup
	for _, shard := range must(sdk.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &stream})).Shards {
		readers.Go(func() {
			start := &kinesis.GetShardIteratorInput{StreamName: &stream, ShardId: shard.ShardId, ShardIteratorType: "TRIM_HORIZON"}
			iterator := must(sdk.GetShardIterator(ctx, start)).ShardIterator
			for {
				page := must(sdk.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator, Limit: aws.Int32(batch)}))
				if len(page.Records) == 0 {
					return
				}
				total.Add(int64(len(page.Records)))
				iterator = page.NextShardIterator
			}
		})
	}
	readers.Wait()
	if total.Load() != int64(count) {
		return fmt.Errorf("read %d of %d records", total.Load(), count)
	}
	return nil
}
