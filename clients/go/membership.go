package anabranch

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "anabranch/anabranchv1"
)

const (
	// A proxy responds to keepalive pings even if its node is frozen.
	silenceMax = 20 * time.Second
	// A recovery or a delayed join can also end a membership early, but not this often in a row.
	evictionsMax        = 3
	shortestRetentionMs = 3_600_000
)

// membership keeps a worker in its group, and handles the events of its Consume calls.
type membership struct {
	Worker
	keeper
	request             *pb.ConsumeRequest
	handler             func([]Record) error
	handlerErr          error // Kept apart, so that it is never taken for a failure of the connection.
	batchMax, batchSize int
	expiryCheckedAt     time.Time
}

func (m *membership) stayJoined(ctx context.Context) error {
	events := link{client: &m.Client, activity: "joining"}
	defer events.close()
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
	if err := m.retry(ctx, m.dropLeases); err != nil {
		return err
	}
	m.locked(func() { m.renewedAt = time.Now() })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := pb.NewConsumerGroupsClient(conn).Consume(ctx, m.request)
	for isFirst := true; err == nil && m.handlerErr == nil; isFirst = false {
		silence := time.AfterFunc(m.leaseTime+silenceMax, cancel)
		var response *pb.ConsumeResponse
		response, err = call.Recv()
		silence.Stop()
		if heartbeat := response.GetHeartbeat(); heartbeat != nil {
			m.heartbeat(heartbeat)
		}
		if err == nil && (isFirst || response.GetRecords().GetMillisBehindLatest() > shortestRetentionMs) {
			m.handlerErr = m.reportExpiry(ctx)
		}
		if err == nil && m.handlerErr == nil {
			err = m.handle(ctx, response)
		}
	}
	return err
}

func (m *membership) handle(ctx context.Context, response *pb.ConsumeResponse) (err error) {
	switch event := response.Event.(type) {
	case *pb.ConsumeResponse_Granted_:
		m.locked(func() { m.leases[event.Granted.Lease.Epoch] = &lease{ConsumeResponse_Granted: event.Granted} })
	case *pb.ConsumeResponse_Records_:
		err = m.process(ctx, m.leases[event.Records.Lease.Epoch], event.Records.Records)
	case *pb.ConsumeResponse_Trimmed_:
		gap := Gap{event.Trimmed.Lease.ShardId, event.Trimmed.Gap.LastSequenceNumber, event.Trimmed.Gap.LastArrival.AsTime()}
		end := &pb.RecordPosition{SequenceNumber: gap.LastSequenceNumber}
		_, err = m.deliver(ctx, m.leases[event.Trimmed.Lease.Epoch], end, 1, func() error { return m.reportGap(gap) })
	case *pb.ConsumeResponse_Revoked:
		err = m.release(ctx, m.leases[event.Revoked.Epoch], pb.Release_RELEASE_HAND_OVER)
	case *pb.ConsumeResponse_ShardEnded:
		// This is safe: the handler skips records only if their lease has ended, or if no further event is read.
		err = m.release(ctx, m.leases[event.ShardEnded.Epoch], pb.Release_RELEASE_FINISH)
	case *pb.ConsumeResponse_Released:
		m.mutex.Lock()
		defer m.mutex.Unlock()
		m.lose(m.leases[event.Released.Epoch])
		delete(m.leases, event.Released.Epoch)
	case *pb.ConsumeResponse_Unreadable_:
		m.Client.Logger.Error(event.Unreadable.Error.GetMessage())
	}
	return err
}

func (m *membership) release(ctx context.Context, l *lease, how pb.Release) error {
	m.locked(func() { l.release = how })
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
	for _, gap := range described.GetGaps() {
		if err := m.reportGap(Gap{ShardID: gap.ShardId, Until: gap.End.AsTime()}); err != nil {
			return err
		}
	}
	return nil
}
