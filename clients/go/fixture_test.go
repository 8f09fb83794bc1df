package anabranch

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "anabranch/anabranchv1"
)

// fixture is a new stream on a real node. tests/aws/contract has the library's behaviour under faults.
type fixture struct {
	ctx    context.Context
	client Client
	conn   *grpc.ClientConn
	stream string
}

// TestMain points the examples at the tests' node. An example cannot skip itself, so without a node they are left out
// here.
func TestMain(m *testing.M) {
	flag.Parse()
	if endpoint := os.Getenv("ANABRANCH_TEST_ENDPOINT"); endpoint != "" {
		os.Setenv("ANABRANCH_ENDPOINT", endpoint)
	} else if flag.Lookup("test.skip").Value.String() == "" {
		flag.Set("test.skip", "^Example")
	}
	m.Run()
}

func newFixture(t *testing.T, shards uint32) fixture {
	endpoint := os.Getenv("ANABRANCH_TEST_ENDPOINT")
	if endpoint == "" {
		t.Skip("set ANABRANCH_TEST_ENDPOINT to the URL of `anabranch dev`")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	f := fixture{ctx: ctx, client: Client{Endpoints: []string{endpoint}}, stream: rand.Text()}
	f.conn = must(f.client.Dial(ctx))
	streams := pb.NewStreamsClient(f.conn)
	must(streams.CreateStream(ctx, &pb.CreateStreamRequest{Name: f.stream, ShardCount: shards, MaxRecordBytes: new(uint64(5 << 20))}))
	t.Cleanup(func() {
		defer cancel()
		defer f.conn.Close()
		must(streams.DeleteStream(ctx, &pb.DeleteStreamRequest{Stream: streamRef(f.stream)}))
	})
	return f
}

// put writes to the last shard.
func (f fixture) put(datas ...string) {
	for _, data := range datas {
		entry := &pb.PutEntry{PartitionKey: "key", ExplicitHashKey: new(lastHashKey), Data: []byte(data)}
		must(pb.NewRecordsClient(f.conn).PutRecord(f.ctx, &pb.PutRecordRequest{Stream: streamRef(f.stream), Entry: entry}))
	}
}

func (f fixture) worker(maxRecords int) Worker {
	return Worker{Client: f.client, Stream: f.stream, Group: "group", MaxRecords: maxRecords}
}

// batches runs the worker until the record "end".
func (f fixture) batches(worker Worker, meanwhile func(call int) error) (batches [][]string, err error) {
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	err = worker.RunBatches(ctx, func(ctx context.Context, records []Record) error {
		var batch []string
		for _, record := range records {
			batch = append(batch, string(record.Data))
		}
		if batches = append(batches, batch); batch[len(batch)-1] == "end" {
			stop()
		}
		if meanwhile != nil {
			return meanwhile(len(batches))
		}
		return ctx.Err()
	})
	return batches, err
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %.500s, want %.500s", fmt.Sprint(got), fmt.Sprint(want))
	}
}
