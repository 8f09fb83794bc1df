package anabranch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

const (
	// The limits of a message that joins several batches.
	joinedRecords = 5000
	joinedBytes   = 1 << 20
	recordCredits = 10_000
	byteCredits   = 4 << 20
	// A short call reaches added nodes, and ends before a proxy finds it idle.
	sendingTime = 15 * time.Second
)

// produceCall is one Produce call. After a failed record it only collects results, and the next call resends the rest
// in order. The producer's mutex guards it.
type produceCall struct {
	*Producer
	inFlight                 int // Records.
	landed                   *batch
	retried, invalidKeys     map[uint64]*Error
	spentRecords, spentBytes int
	hasResponse, hasStored   bool
	storedBytes              int
	startedAt                time.Time
	heardAt                  time.Time // The time of the last response, or else the call's start.
}

func isThrottled(err *Error) bool {
	return err.Code == "ProvisionedThroughputExceededException" || err.Code == "KMSThrottlingException"
}

// run releases the mutex during the call, and during the pause after a temporary failure.
func (c *produceCall) run(ctx context.Context, link *link, failures int) error {
	for _, b := range c.pending {
		b.dropSettled()
	}
	c.unsent = slices.Clone(c.pending)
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
	mayHaveRead := c.hasResponse || link.isTemporary(err)
	for b, r := range c.unsettled() {
		if b.isInFlight(r) && mayHaveRead {
			r.retrying().unknownSince = cmp.Or(r.retrying().unknownSince, b.sentAt)
		}
		r.isReturned = false
		if err != nil && c.retried[r.number] == nil {
			c.retried[r.number] = AsError(err)
		}
		cause := c.retried[r.number]
		if cause != nil {
			r.retrying().cause = cause
			r.retry.failingSince = cmp.Or(r.retry.failingSince, time.Now())
		}
		// Progress excuses a wait for a turn. It must not keep the records of an unavailable shard retrying.
		if r.retry != nil && c.hasStored && (cause == nil || cause.Status != codes.OK || isThrottled(cause)) {
			r.retry.failingSince = time.Time{}
		}
	}
	for _, b := range c.pending {
		b.isLent = b.isLent || b.isSent
		b.isSent = false
	}
	return err
}

func (c *produceCall) exchange(ctx context.Context, conn *grpc.ClientConn) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c.startedAt = time.Now()
	c.heardAt = c.startedAt
	sendsUntil := c.startedAt.Add(sendingTime)
	sending, stopSending := context.WithDeadline(ctx, sendsUntil)
	defer stopSending()
	tasks.Go(func() { c.watch(ctx, sendsUntil, abort) })

	stream, err := pb.NewRecordsClient(conn).Produce(ctx, withCodec)
	if err != nil {
		return orLate(ctx, err)
	}
	var request proto.Message = &pb.ProduceRequest{Step: &pb.ProduceRequest_Open{Open: proto.CloneOf(c.open)}}
	tasks.Go(func() {
		// If Send fails, Recv returns the call's status.
		for request != nil && stream.SendMsg(request) == nil {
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
	} else if c.inFlight > 0 {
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
	size := 0
	for b, r := range c.unsettled() {
		if b.isInFlight(r) {
			oldest = b.sentAt
			size = b.size
			break
		}
	}
	if c.hasResponse && oldest.After(since) {
		since = oldest
	}
	transfer := transferTime(size)
	return time.Since(since) > recordTimeout+lateTime+transfer && !c.patience.excuses(since, patientTime+transfer)
}

func (c *produceCall) maySend() bool {
	return len(c.unsent) > 0 && c.spentRecords+len(c.unsent[0].results) <= recordCredits &&
		(c.spentBytes == 0 || c.spentBytes+c.unsent[0].size <= byteCredits)
}

// nextBatch returns nil once the call is to send no more.
func (c *produceCall) nextBatch(ctx context.Context) proto.Message {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.wait(ctx, func() bool { return c.maySend() || (len(c.unsent) == 0 && c.isClosed) })
	if !c.maySend() {
		return nil
	}
	b := c.unsent[0]
	lingering, cancel := context.WithDeadline(ctx, b.putAt.Add(c.options.Linger))
	defer cancel()
	c.wait(lingering, func() bool {
		return b.isFull() || len(c.unsent) > 1 || b.first() < c.urgentBelow || (b.first() < c.awaitedBelow && c.inFlight == 0)
	})
	// The batch may have outgrown the credits.
	if !c.wait(ctx, c.maySend) || ctx.Err() != nil || b.isTooLateToResend() {
		return nil
	}

	return requestFor(c.takeBatches(), c.settledBelow())
}

// takeBatches joins as many as the call has so far stored in a quarter of a second. On a fast link, that saves both
// sides much of their work for each message.
func (c *produceCall) takeBatches() (taken []*batch) {
	now := time.Now()
	spareBytes := min(int(float64(c.storedBytes)/(now.Sub(c.startedAt).Seconds()+1)/4), joinedBytes)
	spareRecords := joinedRecords
	for c.maySend() {
		b := c.unsent[0]
		spareBytes -= b.size
		spareRecords -= len(b.results)
		if len(taken) > 0 && (spareBytes < 0 || spareRecords < 0 || !b.continues(taken[len(taken)-1]) || b.isTooLateToResend()) {
			break
		}
		taken = append(taken, b)
		c.unsent[0] = nil
		c.unsent = c.unsent[1:]
		b.sentAt = now
		b.isSent = true
		c.inFlight += len(b.results)
		c.spentRecords += len(b.results)
		c.spentBytes += b.size
	}
	return taken
}

// land ends the flight of a record. It tries the batch of the previous result first.
func (c *produceCall) land(number uint64) (*batch, *Result) {
	if c.landed == nil || number < c.landed.first() || number > c.landed.last() {
		c.landed = c.pending[sort.Search(len(c.pending), func(index int) bool { return c.pending[index].last() >= number })]
	}
	c.inFlight--
	return c.landed, c.landed.find(number)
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

	for _, stored := range response.StoredRanges {
		for index, number := range stored.Numbers {
			b, r := c.land(number)
			c.storedBytes += int(r.size)
			r.stored = stored
			r.index = uint32(index)
			c.settle(b, r, nil)
		}
		stored.Numbers = nil
		c.hasStored = true
	}
	for _, failed := range response.Failed {
		b, r := c.land(failed.Number)
		r.isReturned = true
		// Each record behind an invalid key would otherwise need a call of its own to fail.
		err := cmp.Or(c.invalidKeys[failed.GetBlockedBy()], &Error{Code: failed.Error.Code, Message: failed.Error.Message})
		if strings.HasSuffix(failed.Error.Field, "partition_key") {
			c.invalidKeys[failed.Number] = err
		}
		switch {
		case err.Code == "InternalFailure":
			r.retrying().unknownSince = cmp.Or(r.retrying().unknownSince, b.sentAt)
			c.retried[failed.Number] = err
		case err.Code == "ServiceUnavailable" || isThrottled(err):
			c.retried[failed.Number] = err
		case err.Code != "BlockedByEarlierFailure":
			c.settle(b, r, err)
		case c.retried[failed.GetBlockedBy()] != nil:
			c.retried[failed.Number] = c.retried[failed.GetBlockedBy()]
		}
	}
	c.landed = nil
	c.dropFinished()
	c.heardAt = time.Now()
}
