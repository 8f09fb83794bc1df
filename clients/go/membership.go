package anabranch

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	pb "anabranch/anabranchv1"
)

const (
	// A recovery or a delayed join can also end a membership early, but not this often in a row.
	evictionsMax        = 3
	shortestRetentionMs = 3_600_000
)

// membership keeps a worker in its group, and handles the events of its Consume calls.
type membership struct {
	Worker
	keeper
	request         *pb.ConsumeRequest
	handler         func([]Record) error
	handlerErr      error // Kept apart, so that it is never taken for a failure of the connection.
	puts            handlerPuts
	takesBatches    bool
	batchSize       batchSize
	expiryCheckedAt time.Time
	eventWatch      readWatch
	checkWatch      readWatch
	shards          []*pb.Shard
	listedIDs       []string // Those of shards, and those that a listing has not found.
}

func (m *membership) stayJoined(ctx context.Context) error {
	events := link{client: &m.Client, activity: "joining"}
	defer events.close()
	m.eventWatch.received = &events.received
	m.checkWatch.received = &events.received
	evictions := 0
	for failures := 1; ; failures++ {
		joinedAt := time.Now()
		m.control.prefer(events.current)
		err := events.attempt(ctx, func(conn *grpc.ClientConn) error { return m.consume(ctx, conn) })
		if err == nil || ctx.Err() != nil {
			return nil
		}
		if age(joinedAt) > time.Minute {
			failures = 1
			evictions = 0
		}

		var wasRenewed bool
		m.locked(func() { wasRenewed = age(m.renewedAt) < m.leaseTime })
		switch cause := AsError(err); {
		case cause.Status == codes.Aborted && wasRenewed:
			const layout = "another worker has joined with the same name %q: give each running worker its own name"
			err = &Error{Code: "DuplicateWorkerName", Message: fmt.Sprintf(layout, m.request.WorkerName)}
			if evictions++; evictions == evictionsMax {
				return err
			}
			events.reportRetry(err)
		case cause.Status == codes.Aborted:
			events.reportRetry(err)
		case !events.isTemporary(err) || cause.Code == "LimitExceededException":
			return err
		}
		pause(ctx, failures)
	}
}

// consume returns nil only if the application's code has failed.
func (m *membership) consume(ctx context.Context, conn *grpc.ClientConn) error {
	// A new membership continues at the checkpoints.
	if err := m.awaitPuts(ctx); err != nil {
		return err
	}
	if err := m.retry(ctx, m.dropLeases); err != nil {
		return err
	}
	m.locked(func() { m.renewedAt = time.Now() })
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer m.locked(func() { m.isJoined = false })
	callCtx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	compressed := metadata.AppendToOutgoingContext(callCtx, "anabranch-compressed", "zstd")
	call, err := pb.NewConsumerGroupsClient(conn).Consume(compressed, m.request, withCodec)
	if err != nil {
		return err
	}

	events := newInbox()
	leaseTime := m.leaseTime
	reading.Go(func() { events.read(ctx, call, leaseTime, &m.eventWatch, func() { abort(errLateHeartbeat) }) })
	reading.Go(func() { m.checkWatch.check(callCtx, conn, func() { abort(errCrawling) }) })
	return orLate(callCtx, m.serve(ctx, events))
}

// serve takes all events that have arrived before each delivery.
func (m *membership) serve(ctx context.Context, events *inbox) (err error) {
	waiting := newBacklog(m.MaxRecords, m.MaxWait)
	waiting.keepsApart = !m.takesBatches
	for isFirst := true; err == nil && m.handlerErr == nil; {
		var next event
		hasEvent := false
		if !waiting.isFull() {
			next, hasEvent = events.take(ctx, waiting.dueAt)
		}

		if hasEvent {
			err = m.accept(ctx, next, waiting)
			if err == nil && (isFirst || next.response.GetRecords().GetMillisBehindLatest() > shortestRetentionMs) {
				isFirst = false
				m.handlerErr = m.reportExpiry(ctx)
			}
		} else if l, taken := waiting.take(m.batchSize.records, time.Now()); l != nil {
			err = m.deliver(ctx, l, taken)
		}
	}
	return err
}

func (m *membership) accept(ctx context.Context, next event, waiting *backlog) error {
	switch event := next.response.GetEvent().(type) {
	case *pb.ConsumeResponse_Heartbeat_:
		m.heartbeat(event.Heartbeat)
	case *pb.ConsumeResponse_Granted_:
		m.locked(func() { m.leases[event.Granted.Lease.Epoch] = &lease{ConsumeResponse_Granted: event.Granted} })
	case *pb.ConsumeResponse_Records_:
		l := m.leases[event.Records.Lease.Epoch]
		if records := m.records(ctx, l, next.records); len(records) > 0 {
			end := position{sequenceNumber: records[len(records)-1].SequenceNumber}
			waiting.add(l, work{records: records, array: next.records, end: end, readAt: next.readAt})
		}
	case *pb.ConsumeResponse_Trimmed_:
		gap := Gap{event.Trimmed.Lease.ShardId, event.Trimmed.Gap.LastSequenceNumber, event.Trimmed.Gap.LastArrival.AsTime()}
		end := position{sequenceNumber: gap.LastSequenceNumber}
		waiting.add(m.leases[event.Trimmed.Lease.Epoch], work{gap: &gap, end: end, readAt: next.readAt})
	case *pb.ConsumeResponse_ShardEnded:
		waiting.add(m.leases[event.ShardEnded.Epoch], work{readAt: next.readAt})
	case *pb.ConsumeResponse_Revoked:
		l := m.leases[event.Revoked.Epoch]
		waiting.drop(l)
		return m.release(ctx, l, pb.Release_RELEASE_HAND_OVER)
	case *pb.ConsumeResponse_Released:
		l := m.leases[event.Released.Epoch]
		waiting.drop(l)
		// The event about a release can overtake the response to its checkpoint.
		l.saving.Lock()
		defer l.saving.Unlock()
		m.mutex.Lock()
		defer m.mutex.Unlock()
		m.lose(l)
		delete(m.leases, event.Released.Epoch)
	case *pb.ConsumeResponse_Unreadable_:
		m.Client.Logger.Error(event.Unreadable.Error.GetMessage())
	}
	return next.err
}

func (m *membership) release(ctx context.Context, l *lease, how pb.Release) error {
	// The handler skips the records of a revoked lease, so its handover must not become a finish.
	m.locked(func() { l.release = cmp.Or(l.release, how) })
	m.hurryPuts(l)
	return m.retry(ctx, func(ctx context.Context) error { return m.checkpoint(ctx, l, true) })
}

// reportExpiry is needed because Consume passes over expired records silently. A worker also runs without the right to
// describe its group.
func (m *membership) reportExpiry(ctx context.Context) error {
	if age(m.expiryCheckedAt) < time.Minute {
		return nil
	}
	m.expiryCheckedAt = time.Now()
	request := &pb.DescribeConsumerGroupRequest{Group: m.request.Group}
	described, err := pb.NewConsumerGroupsClient(m).DescribeConsumerGroup(ctx, request)
	if err != nil && ctx.Err() == nil {
		m.Client.Logger.Warn("cannot check for expired records", "cause", err)
	}
	m.locked(func() { m.callStartedAt = time.Now() })
	defer m.locked(func() { m.callStartedAt = time.Time{} })
	for _, gap := range described.GetGaps() {
		if err := m.reportGap(Gap{ShardID: gap.ShardId, Until: gap.End.AsTime()}); err != nil {
			return err
		}
	}
	return nil
}
