package anabranch

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	pb "anabranch/anabranchv1"
)

const listingsMax = 6

func (m *membership) process(ctx context.Context, l *lease, stored []*pb.Record) error {
	records, err := m.records(ctx, l, stored)
	for isHeld := true; isHeld && err == nil && len(records) > 0; {
		size := min(len(records), m.batchSize, m.batchMax)
		batch := records[:size:size]
		records = records[size:]
		end := &pb.RecordPosition{SequenceNumber: batch[size-1].SequenceNumber}
		if len(records) > 0 {
			end.SubSequenceNumber = batch[size-1].SubSequenceNumber
		}
		isHeld, err = m.deliver(ctx, l, end, size, func() error { return m.handler(batch) })
	}
	return err
}

// deliver runs the application's code under a confirmed lease, and returns whether it succeeded.
func (m *membership) deliver(ctx context.Context, l *lease, end *pb.RecordPosition, size int, handle func() error) (bool, error) {
	startedAt := time.Now()
	left, err := m.enter(ctx, l)
	if left == 0 {
		return false, err
	}
	overrun := time.AfterFunc(left, func() {
		const remedy = "its records may be processed again; set LeaseTime above the slowest call"
		m.Client.Logger.Warn("the handler has outlasted its lease: "+remedy, "shard", l.Lease.ShardId)
	})
	defer overrun.Stop()
	if m.handlerErr = handle(); m.handlerErr != nil {
		return false, nil
	}

	took := time.Since(startedAt)
	// A batch that outlasts its lease would otherwise repeat forever.
	if !overrun.Stop() {
		m.batchSize = max(int(time.Duration(size)*m.leaseTime/3/took), 1)
	} else if size == m.batchSize && took < m.leaseTime/6 {
		m.batchSize *= 2
	} else if size == m.batchSize && took < m.leaseTime/2 {
		m.batchSize += size / 8
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.busyTime += took
	l.processed = end
	l.isInHandler = false
	return true, nil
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
