package anabranch

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "anabranch/anabranchv1"
)

func (f fixture) memberCount() uint32 {
	request := &pb.ListConsumerGroupsRequest{Stream: streamRef(f.stream)}
	return must(pb.NewConsumerGroupsClient(f.conn).ListConsumerGroups(f.ctx, request)).Groups[0].WorkerCount
}

func TestTheNextWorkerContinuesAtTheFailedBatchInsideAnAggregate(t *testing.T) {
	f := newFixture(t, 2)
	var parts []part
	for _, data := range []string{"0", "1", "2", "3", "4"} {
		parts = append(parts, part{"key", data, data})
	}
	packed := string(aggregate("other", parts...))
	f.put(packed, "end")

	// The worker must not take this for a failure of its own call.
	var failure error = &Error{Message: "from the handler", Status: codes.Unavailable}
	batches, err := f.batches(f.worker(2), func(call int) error { return map[int]error{2: failure}[call] })
	equal(t, err, failure)
	equal(t, batches, [][]string{{"0", "1"}, {"2", "3"}})
	equal(t, f.memberCount(), 0)
	equal(t, must(f.batches(f.worker(3), nil)), [][]string{{"2", "3", "4"}, {"end"}})

	whole := Worker{Client: f.client, Stream: f.stream, Group: "whole", KeepAggregates: true}
	equal(t, must(f.batches(whole, nil)), [][]string{{packed, "end"}})
}

func TestABatchThatOutlastsItsLeaseIsReportedAndReturnsInSmallerOnes(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	f.put("0", "1", "end")
	var log strings.Builder
	worker := f.worker(2)
	worker.LeaseTime = time.Second
	worker.Client.Logger = slog.New(slog.NewTextHandler(&log, nil))

	batches := must(f.batches(worker, func(call int) error {
		for call == 1 && f.memberCount() > 0 {
			pause(f.ctx, 0)
		}
		return nil
	}))
	equal(t, batches[:2], [][]string{{"0", "1"}, {"0"}})
	equal(t, strings.Contains(log.String(), "outlasted its lease"), true)
	equal(t, strings.Contains(log.String(), "same name"), false)
}

func TestAStopLetsASlowCallFinishWithinItsLease(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	f.put("slow", "end")
	worker := f.worker(1)
	worker.LeaseTime = time.Minute

	ctx, stop := context.WithCancel(f.ctx)
	err := worker.Run(ctx, func(ctx context.Context, _ Record) error {
		stop()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(closeTime + time.Second):
			return nil
		}
	})
	equal(t, err, nil)
	equal(t, must(f.batches(worker, nil)), [][]string{{"end"}})
}

func TestOneOfTwoWorkersWithOneNameEndsWithTheCause(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	worker := f.worker(0)
	worker.Name = "twin"
	ctx, stop := context.WithCancel(f.ctx)
	results := make(chan error)
	for range 2 {
		go func() { results <- worker.Run(ctx, func(context.Context, Record) error { return nil }) }()
	}
	first := <-results
	stop()
	equal(t, <-results, nil)
	equal(t, AsError(first).Code, "DuplicateWorkerName")
}

func TestACallIsRenewedFor300SecondsUnlessTheProgramSetsOnlyTheLeaseTime(t *testing.T) {
	for worker, limit := range map[*Worker]time.Duration{
		{}:                       300 * time.Second,
		{LeaseTime: time.Second}: 0,
		{LeaseTime: time.Second, MaxCallTime: time.Hour}: time.Hour,
	} {
		equal(t, worker.resolve(), nil)
		equal(t, worker.MaxCallTime, limit)
	}
	equal(t, (&Worker{MaxWait: -1}).resolve() != nil, true)
}

func TestALostReleaseIsReported(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 2)
	f.put("end")
	var log strings.Builder
	worker := f.worker(1)
	worker.LeaseTime = time.Second
	worker.Client.Logger = slog.New(slog.NewTextHandler(&log, nil))
	equal(t, worker.resolve(), nil)

	k := &keeper{leaseTime: time.Minute}
	k.control.link = link{client: &worker.Client}
	defer k.control.shutDown()
	call := must(pb.NewConsumerGroupsClient(f.conn).Consume(f.ctx, worker.request()))
	l := &lease{release: pb.Release_RELEASE_HAND_OVER}
	for l.processed.sequenceNumber == "" {
		if event := must(call.Recv()).GetRecords(); event != nil {
			l.ConsumeResponse_Granted = &pb.ConsumeResponse_Granted{Lease: event.Lease}
			l.processed = position{sequenceNumber: event.Records[0].SequenceNumber}
		}
	}
	for f.memberCount() > 0 {
		pause(f.ctx, 0)
	}
	equal(t, k.checkpoint(f.ctx, l, true), nil)
	equal(t, strings.Contains(log.String(), "since the last checkpoint may repeat"), true)
}
