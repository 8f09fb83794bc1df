package anabranch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "anabranch/anabranchv1"
)

const listingsMax = 6

// deliver leaves a failure of the application's code in handlerErr.
func (m *membership) deliver(ctx context.Context, l *lease, next work) error {
	m.puts.isDelivering.Store(true)
	defer m.puts.isDelivering.Store(false)
	switch {
	case next.gap != nil:
		isHeld, err := m.enter(ctx, l)
		if isHeld {
			if m.handlerErr = m.reportGap(*next.gap); m.handlerErr == nil {
				m.exit(l, next.end, nil)
			}
		}
		return err
	case len(next.records) == 0:
		return m.release(ctx, l, pb.Release_RELEASE_FINISH)
	case m.takesBatches:
		_, err := m.call(ctx, l, next.records, next.end)
		return err
	}

	for index := range next.records {
		end := next.end
		if index < len(next.records)-1 {
			end = next.records[index].position()
		}
		if isDone, err := m.call(ctx, l, next.records[index:index+1], end); !isDone {
			return err
		}
	}
	return nil
}

// call runs the handler under a confirmed lease, and returns whether it succeeded.
func (m *membership) call(ctx context.Context, l *lease, batch []Record, end *pb.RecordPosition) (bool, error) {
	if isHeld, err := m.enter(ctx, l); !isHeld {
		return false, err
	}
	first := batch[0].SequenceNumber
	hasSucceeded := false
	// The caller may compare the error, so the numbers go to the log. That also covers a panic.
	defer func() {
		if !hasSucceeded && (ctx.Err() == nil || !errors.Is(m.handlerErr, context.Canceled)) {
			m.logFailure("the handler", origin{l.Lease.ShardId, first, end.SequenceNumber})
		}
	}()
	if m.handlerErr = m.handler(batch); m.handlerErr != nil {
		return false, nil
	}
	hasSucceeded = true

	puts := m.puts.endCall(l.Lease.ShardId, first, end.SequenceNumber)
	if took, hasLapsed := m.exit(l, end, puts); m.takesBatches {
		m.batchSize.learn(len(batch), took, m.leaseTime, hasLapsed)
	}
	return true, nil
}

func (m *membership) logFailure(subject string, at origin) {
	skip := fmt.Sprintf("anabranch consumer skip %s %s --force --through %s", m.Stream, m.Group, at.last)
	m.Client.Logger.Error(subject+" failed; to skip all records of this call, run `"+skip+"`",
		"shard", at.shardID, "first", at.first, "last", at.last)
}

func (r *Record) position() *pb.RecordPosition {
	return &pb.RecordPosition{SequenceNumber: r.SequenceNumber, SubSequenceNumber: r.SubSequenceNumber}
}

func (m *membership) reportGap(gap Gap) error {
	if m.OnGap != nil {
		return m.OnGap(gap)
	} else if gap.LastSequenceNumber == "" {
		m.Client.Logger.Warn("unread records may have expired", "shard", gap.ShardID, "until", gap.Until)
	} else {
		m.Client.Logger.Warn("unread records were trimmed", "shard", gap.ShardID, "last", gap.LastSequenceNumber)
	}
	return nil
}

func (m *membership) records(ctx context.Context, l *lease, stored []*pb.Record) ([]Record, error) {
	records := make([]Record, 0, len(stored))
	for _, s := range stored {
		record := Record{s.PartitionKey, s.Data, l.Lease.ShardId, s.SequenceNumber, nil, s.Arrival.AsTime(), l.Lease.Epoch}
		if m.KeepAggregates || !bytes.HasPrefix(s.Data, aggregateMagic) {
			records = append(records, record)
		} else if err := m.retry(ctx, func(ctx context.Context) error { return m.findHashKeys(ctx, l) }); err != nil {
			return nil, err
		} else {
			records = append(records, unpack(record, l.hashKeys)...)
		}
	}
	isProcessed := func(r Record) bool {
		return !m.KeepAggregates && r.SequenceNumber == l.Checkpoint.GetSequenceNumber() &&
			(r.SubSequenceNumber == nil || *r.SubSequenceNumber <= l.Checkpoint.GetSubSequenceNumber())
	}
	return slices.DeleteFunc(records, isProcessed), nil
}

// findHashKeys lists repeatedly, because a node may not know a new shard yet. One that stays missing has expired.
func (m *membership) findHashKeys(ctx context.Context, l *lease) error {
	for listings := 1; l.hashKeys == nil; listings++ {
		request := &pb.ListShardsRequest{Stream: m.request.Group.Stream, MaxResults: new(uint32(1))}
		var number uint64
		if fmt.Sscanf(l.Lease.ShardId, "shardId-%d", &number); number > 0 {
			after := &pb.ShardFilter_AfterShardId{AfterShardId: fmt.Sprintf("shardId-%012d", number-1)}
			request.Filter = &pb.ShardFilter{Filter: after}
		}
		switch listed, err := pb.NewStreamsClient(m).ListShards(ctx, request); {
		case err != nil:
			return err
		case len(listed.Shards) > 0 && listed.Shards[0].ShardId == l.Lease.ShardId:
			l.hashKeys = listed.Shards[0].HashKeyRange
		case listings == listingsMax:
			l.hashKeys = &pb.HashKeyRange{Start: "0", End: "340282366920938463463374607431768211455"}
		default:
			pause(ctx, listings)
		}
	}
	return nil
}
