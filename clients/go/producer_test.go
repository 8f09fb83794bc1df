package anabranch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "anabranch/anabranchv1"
)

func TestRecordsBeyondBothCreditsAreStoredInOrderFromAReusedSlice(t *testing.T) {
	f := newFixture(t, 1)
	sent := []string{"first", strings.Repeat("x", 5<<20)}
	for number := range recordCredits + 500 {
		sent = append(sent, fmt.Sprint(number))
	}
	sent = append(sent, "end")

	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client}))
	var reused []byte
	for _, data := range sent {
		reused = append(reused[:0], data...)
		must(producer.Put(f.ctx, "key", reused))
	}
	equal(t, producer.Close(f.ctx), nil)
	equal(t, slices.Concat(must(f.batches(f.worker(0), nil))...), sent)
}

func TestAnInvalidRecordFailsAloneAndOneFlushReturnsItsError(t *testing.T) {
	f := newFixture(t, 1)
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, Linger: time.Hour}))
	invalid := must(producer.PutEntry(f.ctx, &pb.PutEntry{PartitionKey: "key", ExplicitHashKey: new("ten")}))
	valid := must(producer.Put(f.ctx, "key", []byte("end")))
	_, err := producer.Put(f.ctx, "\xff", nil)
	equal(t, strings.Contains(err.Error(), "must be UTF-8"), true)

	flushErr := producer.Flush(f.ctx)
	_, err = invalid.Wait(f.ctx)
	equal(t, flushErr, err)
	equal(t, AsError(err).Code, "InvalidArgumentException")
	equal(t, must(valid.Wait(f.ctx)).ShardID, "shardId-000000000000")
	equal(t, producer.Close(f.ctx), nil)
	_, err = producer.Put(f.ctx, "key", nil)
	equal(t, AsError(err).Code, "Closed")
}

func TestAFullBufferBlocksAndACloseThatTimesOutFailsTheRest(t *testing.T) {
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	client := Client{Endpoints: []string{silent.Addr().String()}}
	producer := must(NewProducer("orders", ProducerOptions{Client: client, BufferBytes: 1}))
	waiting := must(producer.Put(t.Context(), "key", nil))

	brief, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := producer.Put(brief, "key", nil)
	equal(t, errors.Is(err, context.DeadlineExceeded), true)
	equal(t, errors.Is(producer.Close(brief), context.DeadlineExceeded), true)
	_, err = waiting.Wait(t.Context())
	equal(t, AsError(err), errClosed)
}

func TestARecordFailsWithTheCauseAfterTheRetryTimeout(t *testing.T) {
	f := newFixture(t, 1)
	f.client.Credentials = func(context.Context) (Credentials, error) { return Credentials{}, errors.New("locked") }
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, RetryTimeout: 50 * time.Millisecond}))
	must(producer.Put(f.ctx, "key", nil))
	err := producer.Close(f.ctx)
	equal(t, AsError(err).Code, "TimedOut")
	equal(t, strings.HasSuffix(err.Error(), "the credentials function failed: locked"), true)
}

func TestPutReportsAMissingStreamUntilItExists(t *testing.T) {
	f := newFixture(t, 1)
	producer := must(NewProducer(f.stream+"-missing", ProducerOptions{Client: f.client}))
	must(producer.Put(f.ctx, "key", nil))
	failure := AsError(producer.Flush(f.ctx))
	equal(t, failure.Code, "ResourceNotFoundException")
	equal(t, failure.MayBeStored, false)
	_, err := producer.Put(f.ctx, "key", nil)
	equal(t, AsError(err).Code, "ResourceNotFoundException")

	streams := pb.NewStreamsClient(f.conn)
	must(streams.CreateStream(f.ctx, &pb.CreateStreamRequest{Name: f.stream + "-missing", ShardCount: 1}))
	defer streams.DeleteStream(f.ctx, &pb.DeleteStreamRequest{Stream: streamRef(f.stream + "-missing")})
	for err != nil && f.ctx.Err() == nil {
		pause(f.ctx, 0)
		_, err = producer.Put(f.ctx, "key", nil)
	}
	equal(t, errors.Join(err, producer.Close(f.ctx)), nil)
}

func failedResult(ctx context.Context, message string) *Result {
	return &Result{caller: ctx, err: errors.New(message)}
}

func TestEachFlushThatWaitsForAFailedRecordFailsAndALaterRecordKeepsItsFailure(t *testing.T) {
	all := flushes{waiting: map[*flush]bool{}}
	report := func(ended *flush) error { return all.report(context.Background(), ended) }
	first, second := failedResult(t.Context(), "first"), failedResult(t.Context(), "second")
	before, one, other := all.begin(1), all.begin(2), all.begin(2)
	all.record(1, first)
	all.record(2, second)
	equal(t, []error{report(before), report(one), report(other)}, []error{nil, first.err, first.err})
	equal(t, report(all.begin(3)), second.err)
	equal(t, report(all.begin(3)), nil)
}

// incomparable cannot be the key of a map.
type incomparable struct {
	context.Context
	_ []int
}

func TestAContextSeesItsOwnFailureOnceAlthoughAnotherHasFlushedFirst(t *testing.T) {
	f := newFixture(t, 1)
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client}))
	request, cancel := context.WithCancel(f.ctx)
	defer cancel()
	for _, ctx := range []context.Context{request, incomparable{Context: request}} {
		must(producer.Put(ctx, "", nil))
		equal(t, AsError(producer.Flush(f.ctx)).Code, "ValidationException")
		equal(t, producer.Flush(f.ctx), nil)
		equal(t, AsError(producer.Flush(ctx)).Code, "ValidationException")
		equal(t, producer.Flush(ctx), nil)
	}
	equal(t, producer.Close(f.ctx), nil)
}

func TestCloseReturnsOnlyAFailureThatTheProgramHasNotSeen(t *testing.T) {
	f := newFixture(t, 1)
	for _, isSeen := range []bool{false, true} {
		producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client}))
		must(producer.Put(t.Context(), "", nil))
		equal(t, producer.Flush(f.ctx) != nil, true)
		must(producer.Put(t.Context(), "", nil))
		second := must(producer.Put(context.Background(), "", nil))
		// This returns only the first of the two failures.
		equal(t, producer.Flush(t.Context()) != nil, true)
		if isSeen {
			second.Wait(f.ctx)
		}
		equal(t, producer.Close(f.ctx) == nil, isSeen)
	}
}

func TestContextsThatNeverFlushNeedBoundedMemoryAndStillFailTheClose(t *testing.T) {
	type key struct{}
	all := flushes{waiting: map[*flush]bool{}}
	var results []*Result
	for number := range 3 * callersMax {
		results = append(results, failedResult(context.WithValue(t.Context(), key{}, number), "failed"))
		results[number].isTaken.Store(number != 1)
		all.record(uint64(number+1), results[number])
	}
	equal(t, len(all.callers)+len(all.olderCallers), 2*callersMax)
	end := uint64(len(results) + 1)
	equal(t, all.report(t.Context(), all.begin(end)) == results[0].err, true)
	equal(t, all.report(results[callersMax].caller, all.begin(end)) == results[callersMax].err, true)
	equal(t, all.reportLast(t.Context(), all.begin(end)) == results[1].err, true)
}

func TestCloseSendsTheBufferDespiteACancelledContext(t *testing.T) {
	f := newFixture(t, 1)
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, Linger: time.Hour}))
	ctx, cancel := context.WithCancel(f.ctx)
	must(producer.Put(ctx, "key", []byte("end")))
	cancel()
	equal(t, producer.Close(ctx), nil)
	equal(t, must(f.batches(f.worker(0), nil)), [][]string{{"end"}})
}

func TestRecordsWithOneInvalidKeyFailInOneCall(t *testing.T) {
	f := newFixture(t, 1)
	calls := 0
	f.client.Credentials = func(context.Context) (Credentials, error) {
		calls++
		return Credentials{}, nil
	}
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, Linger: time.Hour}))
	for range 50 {
		must(producer.Put(f.ctx, "", nil))
	}
	equal(t, AsError(producer.Close(f.ctx)).Code, "ValidationException")
	equal(t, calls, 1)
}

func TestThrottledRecordsOutlastTheRetryTimeoutWhileTheShardAcceptsOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 20 s, and needs a node with limits")
	}
	f := newFixture(t, 1)
	limits := &pb.StreamLimits{
		Mode: pb.LimitsMode_LIMITS_MODE_CUSTOM, WriteRecordsPerSecond: 5, WriteBytesPerSecond: 1 << 20,
		ReadBytesPerSecond: 1 << 20, ReadCallsPerSecond: 5, ConsumerReadBytesPerSecond: 1 << 20,
	}
	must(pb.NewStreamsClient(f.conn).UpdateStreamLimits(f.ctx, &pb.UpdateStreamLimitsRequest{Stream: streamRef(f.stream), Limits: limits}))
	var log strings.Builder
	f.client.Logger = slog.New(slog.NewTextHandler(&log, nil))
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, RetryTimeout: 3 * time.Second}))
	for range 100 {
		must(producer.Put(f.ctx, "key", nil))
	}
	equal(t, producer.Close(f.ctx), nil)
	equal(t, strings.Count(log.String(), "ProvisionedThroughputExceededException") >= 2, true)
}

func TestCallersThatWaitEndTheLingerAndStillShareBatches(t *testing.T) {
	f := newFixture(t, 2)
	var sent atomic.Int64
	count := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		return countedStream{stream, &sent}, err
	}
	f.client.DialOptions = []grpc.DialOption{grpc.WithStreamInterceptor(count)}
	producer := must(NewProducer(f.stream, ProducerOptions{Client: f.client, Linger: time.Hour}))
	var callers sync.WaitGroup
	for caller := range 50 {
		callers.Go(func() {
			for range 20 {
				must(must(producer.Put(f.ctx, fmt.Sprint(caller), nil)).Wait(f.ctx))
			}
		})
	}
	callers.Wait()
	equal(t, producer.Close(f.ctx), nil)
	equal(t, sent.Load() < 200, true)
}

type countedStream struct {
	grpc.ClientStream
	sent *atomic.Int64
}

func (s countedStream) SendMsg(message any) error {
	s.sent.Add(1)
	return s.ClientStream.SendMsg(message)
}
