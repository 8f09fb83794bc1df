package anabranch_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"time"

	"anabranch"
	pb "anabranch/anabranchv1"
)

// A request's handler waits for its own record, and so responds only once that is durable.
func ExampleProducer_Put() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	producer, err := anabranch.NewProducer(newStream(ctx), anabranch.ProducerOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close(ctx)

	result, err := producer.Put(ctx, "user-1", []byte("paid"))
	if err != nil {
		log.Fatal(err)
	}
	stored, err := result.Wait(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(stored.ShardID)
	// Output: shardId-000000000000
}

// Put succeeds as soon as the record is queued. A loader that ignores the results learns of a failure from Close.
func ExampleProducer_Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	producer, err := anabranch.NewProducer("no-such-stream", anabranch.ProducerOptions{})
	if err != nil {
		log.Fatal(err)
	}

	if _, err := producer.Put(ctx, "user-1", []byte("home")); err != nil {
		log.Fatal(err)
	}
	if err := producer.Close(ctx); err != nil {
		failure := anabranch.AsError(err)
		fmt.Println(failure.Code, "may be stored:", failure.MayBeStored)
	}
	// Output: ResourceNotFoundException may be stored: false
}

// A service would get its context from signal.NotifyContext. This worker stops itself after the last record.
func ExampleWorker_Run() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	worker := anabranch.Worker{Stream: newStream(ctx, "home", "cart", "paid"), Group: "analytics"}

	err := worker.Run(ctx, func(_ context.Context, record anabranch.Record) error {
		fmt.Println(record.PartitionKey, string(record.Data))
		if string(record.Data) == "paid" {
			stop()
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// user-1 home
	// user-1 cart
	// user-1 paid
}

// A loader waits for full batches, because each call of its handler has a fixed cost.
func ExampleWorker_RunBatches() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	stream := newStream(ctx, "home", "cart", "paid")
	worker := anabranch.Worker{Stream: stream, Group: "loader", MaxRecords: 3, MaxWait: 30 * time.Second}

	err := worker.RunBatches(ctx, func(_ context.Context, records []anabranch.Record) error {
		fmt.Println("loading", len(records), "records")
		stop()
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: loading 3 records
}

func ExampleClient_Dial() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	conn, err := anabranch.Client{}.Dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	request := &pb.CreateStreamRequest{Name: newStream(ctx), ShardCount: 1}
	_, err = pb.NewStreamsClient(conn).CreateStream(ctx, request)
	fmt.Println(anabranch.AsError(err).Code)
	// Output: ResourceInUseException
}

// newStream creates a stream of one shard with these records of user-1, and returns its name.
func newStream(ctx context.Context, records ...string) string {
	conn, err := anabranch.Client{}.Dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	name := "example-" + rand.Text()
	creation := &pb.CreateStreamRequest{Name: name, ShardCount: 1}
	if _, err := pb.NewStreamsClient(conn).CreateStream(ctx, creation); err != nil {
		log.Fatal(err)
	}
	stream := &pb.StreamRef{By: &pb.StreamRef_Name{Name: name}}
	for _, data := range records {
		request := &pb.PutRecordRequest{Stream: stream, Entry: &pb.PutEntry{PartitionKey: "user-1", Data: []byte(data)}}
		if _, err := pb.NewRecordsClient(conn).PutRecord(ctx, request); err != nil {
			log.Fatal(err)
		}
	}
	return name
}
