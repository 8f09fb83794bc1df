// Prints the seconds and the CPU seconds of one turn of bench_libraries.py: `rates JOB STREAM COUNT`.
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"anabranch"
)

const batch = 500

// input has its key in both forms, so that no client pays for a conversion.
type input struct {
	key            string
	keyBytes, data []byte
}

var (
	ctx       = context.Background()
	inputs    []input
	readBytes int
	sdk       = kinesis.New(kinesis.Options{
		Region:       "us-east-1",
		BaseEndpoint: new(os.Getenv("ANABRANCH_ENDPOINT")),
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "any", SecretAccessKey: "any"}, nil
		}),
	})
)

func main() {
	for line := range strings.Lines(string(must(os.ReadFile(os.Getenv("RATES_RECORDS"))))) {
		fields := strings.Fields(line)
		inputs = append(inputs, input{strings.Clone(fields[0]), []byte(fields[0]), must(hex.DecodeString(fields[1]))})
	}
	jobs := map[string]func(string, int) error{
		"library-write": libraryWrite, "library-read": libraryRead,
		"sdk-write": sdkWrite, "sdk-read": sdkRead,
		"kafka-write": kafkaWrite, "kafka-read": kafkaRead,
	}
	started := time.Now()
	cpuBefore := cpuTime()
	if err := jobs[os.Args[1]](os.Args[2], must(strconv.Atoi(os.Args[3]))); err != nil {
		log.Fatal(err)
	}
	fmt.Println(time.Since(started).Seconds(), (cpuTime() - cpuBefore).Seconds())
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func records(count int) iter.Seq[*input] {
	perSecond, _ := strconv.Atoi(os.Getenv("RATES_PER_SECOND"))
	return func(yield func(*input) bool) {
		started := time.Now()
		for number := 0; number < count && yield(&inputs[number%len(inputs)]); number++ {
			if perSecond > 0 {
				time.Sleep(time.Until(started.Add(time.Duration(number) * time.Second / time.Duration(perSecond))))
			}
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func libraryWrite(stream string, count int) error {
	producer := must(anabranch.NewProducer(stream, anabranch.ProducerOptions{}))
	for record := range records(count) {
		must(producer.Put(ctx, record.key, record.data))
	}
	return producer.Close(ctx)
}

// sdkWrite makes one call at a time, because concurrent calls would reorder a key's records.
func sdkWrite(stream string, count int) error {
	var entries []types.PutRecordsRequestEntry
	for record := range records(batch) {
		entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: &record.key, Data: record.data})
	}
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
	return anabranch.Worker{Stream: stream, Group: fmt.Sprint("rates-", os.Getpid())}.Run(running, func(_ context.Context, record anabranch.Record) error {
		readBytes += len(record.PartitionKey) + len(record.Data)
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
