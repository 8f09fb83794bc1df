package anabranch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

const (
	batchRecords = 1000
	// Only results show that a link moves, so a larger batch would hide a stall for longer.
	batchBytes    = 128 << 10
	recordCredits = 10_000
	byteCredits   = 4 << 20
	// A short call reaches added nodes, and ends before a proxy finds it idle.
	sendingTime = 15 * time.Second
)

// produceCall is one Produce call. After a failed record it only collects results, and the next call resends the rest
// in order. The producer's mutex guards it.
type produceCall struct {
	*Producer
	inFlight                 map[uint64]*Result
	retried, invalidKeys     map[uint64]*Error
	spentRecords, spentBytes int
	hasResponse, hasStored   bool
	heardAt                  time.Time // The time of the last response, or else the call's start.
}

func isThrottled(err *Error) bool {
	return err.Code == "ProvisionedThroughputExceededException" || err.Code == "KMSThrottlingException"
}

// run releases the mutex during the call, and during the pause after a temporary failure.
func (c *produceCall) run(ctx context.Context, link *link, failures int) error {
	byNumber := func(a, b *Result) int { return cmp.Compare(a.record.Number, b.record.Number) }
	c.unsent = slices.SortedFunc(maps.Values(c.pending), byNumber)
	c.mutex.Unlock()
	err := link.attempt(ctx, func(conn *grpc.ClientConn) error { return c.exchange(ctx, conn) })
	if err == nil && len(c.retried) > 0 {
		link.reportRetry(c.retried[slices.Min(slices.Collect(maps.Keys(c.retried)))])
	}
	if link.isTemporary(err) || len(c.retried) > 0 {
		pause(ctx, failures)
	}

	c.mutex.Lock()
	c.unsent = nil
	// The server responds to an open message that it accepts, before it reads a batch.
	if !c.hasResponse && !link.isTemporary(err) {
		clear(c.inFlight)
	}
	for _, r := range c.inFlight {
		r.unknownSince = cmp.Or(r.unknownSince, r.sentAt)
	}
	for number, r := range c.pending {
		if err != nil && c.retried[number] == nil {
			c.retried[number] = AsError(err)
		}
		cause := c.retried[number]
		if cause != nil {
			r.err = cause
			r.failingSince = cmp.Or(r.failingSince, time.Now())
		}
		// Progress excuses a wait for a turn. It must not keep the records of an unavailable shard retrying.
		if c.hasStored && (cause == nil || cause.Status != codes.OK || isThrottled(cause)) {
			r.failingSince = time.Time{}
		}
	}
	return err
}

func (c *produceCall) exchange(ctx context.Context, conn *grpc.ClientConn) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c.heardAt = time.Now()
	sendsUntil := c.heardAt.Add(sendingTime)
	sending, stopSending := context.WithDeadline(ctx, sendsUntil)
	defer stopSending()
	tasks.Go(func() { c.watch(ctx, sendsUntil, abort) })

	stream, err := pb.NewRecordsClient(conn).Produce(ctx)
	if err != nil {
		return orLate(ctx, err)
	}
	request := &pb.ProduceRequest{Step: &pb.ProduceRequest_Open{Open: proto.CloneOf(c.open)}}
	tasks.Go(func() {
		// If Send fails, Recv returns the call's status.
		for request != nil && stream.Send(request) == nil {
			request = c.nextBatch(sending)
		}
		stream.CloseSend()
	})

	response, err := stream.Recv()
	for ; err == nil; response, err = stream.Recv() {
		if len(response.Failed) > 0 {
			stopSending()
		}
		c.receive(response)
	}
	stopSending()
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if err != io.EOF {
		return orLate(ctx, err)
	} else if len(c.inFlight) > 0 {
		return errors.New("the call ended without all results")
	}
	return nil
}

func (c *produceCall) watch(ctx context.Context, sendsUntil time.Time, abort func(error)) {
	for {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
		if c.isLate(sendsUntil) {
			abort(errNoResponse)
		}
	}
}

// isLate allows for the time of the oldest batch in flight. An idle call owes only its end.
func (c *produceCall) isLate(sendsUntil time.Time) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	since := c.heardAt
	oldest := sendsUntil
	batchSizes := map[time.Time]int{}
	for _, r := range c.inFlight {
		batchSizes[r.sentAt] += r.size
		if r.sentAt.Before(oldest) {
			oldest = r.sentAt
		}
	}
	if c.hasResponse && oldest.After(since) {
		since = oldest
	}
	transfer := transferTime(batchSizes[oldest])
	return time.Since(since) > recordTimeout+lateTime+transfer && !c.patience.excuses(since, patientTime+transfer)
}

func (c *produceCall) maySend() bool {
	return len(c.unsent) > 0 && c.spentRecords < recordCredits &&
		(c.spentBytes == 0 || c.spentBytes+c.unsent[0].size <= byteCredits)
}

// nextBatch returns nil once the call is to send no more.
func (c *produceCall) nextBatch(ctx context.Context) *pb.ProduceRequest {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.wait(ctx, func() bool { return c.maySend() || (len(c.unsent) == 0 && c.isClosed) })
	if !c.maySend() {
		return nil
	}
	first := c.unsent[0]
	lingering, cancel := context.WithDeadline(ctx, first.putAt.Add(c.options.Linger))
	defer cancel()
	c.wait(lingering, func() bool { return first.record.Number < c.urgentBelow || len(c.unsent) >= batchRecords })
	if ctx.Err() != nil {
		return nil
	}

	batch := &pb.ProduceBatch{Batch: first.record.Number, SettledBelow: c.settledBelow}
	fullAt := c.spentBytes + batchBytes
	now := time.Now()
	for c.maySend() && len(batch.Records) < batchRecords && c.spentBytes < fullAt {
		r := c.unsent[0]
		if exceeds(r.unknownSince, resendTimeMax) {
			break
		}
		c.unsent = c.unsent[1:]
		r.sentAt = now
		batch.Records = append(batch.Records, r.record)
		c.inFlight[r.record.Number] = r
		c.spentRecords++
		c.spentBytes += r.size
	}
	if len(batch.Records) == 0 {
		return nil
	}
	return &pb.ProduceRequest{Step: &pb.ProduceRequest_Batch{Batch: batch}}
}

func (c *produceCall) receive(response *pb.ProduceResponse) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.open.StreamUid = cmp.Or(response.StreamUid, c.open.StreamUid)
	if c.hasResponse {
		c.spentRecords -= int(response.Credits.GetRecords())
		c.spentBytes -= int(response.Credits.GetBytes())
	}
	c.hasResponse = true
	c.rejection = nil
	c.changed.Broadcast()

	for _, stored := range response.Stored {
		r := c.inFlight[stored.Number]
		delete(c.inFlight, stored.Number)
		r.stored = Stored{stored.ShardId, stored.SequenceNumber}
		c.settle(r, nil)
		c.hasStored = true
	}
	for _, failed := range response.Failed {
		r := c.inFlight[failed.Number]
		delete(c.inFlight, failed.Number)
		// Each record behind an invalid key would otherwise need a call of its own to fail.
		err := cmp.Or(c.invalidKeys[failed.GetBlockedBy()], &Error{Code: failed.Error.Code, Message: failed.Error.Message})
		if strings.HasSuffix(failed.Error.Field, "partition_key") {
			c.invalidKeys[failed.Number] = err
		}
		switch {
		case err.Code == "InternalFailure":
			r.unknownSince = cmp.Or(r.unknownSince, r.sentAt)
			c.retried[failed.Number] = err
		case err.Code == "ServiceUnavailable" || isThrottled(err):
			c.retried[failed.Number] = err
		case err.Code != "BlockedByEarlierFailure":
			c.settle(r, err)
		case c.retried[failed.GetBlockedBy()] != nil:
			c.retried[failed.Number] = c.retried[failed.GetBlockedBy()]
		}
	}
	c.heardAt = time.Now()
}
