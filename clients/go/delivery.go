package anabranch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "anabranch/anabranchv1"
)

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

func (m *membership) records(ctx context.Context, l *lease, stored []*pb.Record) []Record {
	records := make([]Record, 0, len(stored))
	listShards := func() []*pb.Shard { return m.listShards(ctx, l.Lease.ShardId) }
	for _, s := range stored {
		record := Record{s.PartitionKey, s.Data, l.Lease.ShardId, s.SequenceNumber, nil, s.Arrival.AsTime(), l.Lease.Epoch}
		if m.KeepAggregates || !bytes.HasPrefix(s.Data, aggregateMagic) {
			records = append(records, record)
		} else {
			records = append(records, unpack(record, listShards)...)
		}
	}
	isProcessed := func(r Record) bool {
		return !m.KeepAggregates && r.SequenceNumber == l.Checkpoint.GetSequenceNumber() &&
			(r.SubSequenceNumber == nil || *r.SubSequenceNumber <= l.Checkpoint.GetSubSequenceNumber())
	}
	return slices.DeleteFunc(records, isProcessed)
}

// listShards lists them at most once for shardID. A worker also runs without that right.
func (m *membership) listShards(ctx context.Context, shardID string) []*pb.Shard {
	if !slices.Contains(m.listedIDs, shardID) {
		if err := m.retry(ctx, m.readShardPages); err != nil && ctx.Err() == nil {
			m.Client.Logger.Warn("cannot list the shards, so records of a reshard may repeat", "shard", shardID, "cause", err)
		}
		m.listedIDs = append(m.listedIDs, shardID)
	}
	return m.shards
}

func (m *membership) readShardPages(ctx context.Context) error {
	var shards []*pb.Shard
	for request := (&pb.ListShardsRequest{Stream: m.request.Group.Stream}); ; {
		page, err := pb.NewStreamsClient(m).ListShards(ctx, request)
		if err != nil {
			return err
		}
		if shards = append(shards, page.Shards...); page.NextToken == nil {
			break
		}
		request = &pb.ListShardsRequest{NextToken: page.NextToken}
	}

	m.shards = shards
	m.listedIDs = nil
	for _, shard := range shards {
		m.listedIDs = append(m.listedIDs, shard.ShardId)
	}
	return nil
}
