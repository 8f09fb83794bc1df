package anabranch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "anabranch/anabranchv1"
)

// Calls that start this soon after a check of the lease share it. A pause just after any check has the same effect.
const sharedCheckTime = 20 * time.Microsecond

// deliver leaves a failure of the application's code in handlerErr.
func (m *membership) deliver(ctx context.Context, l *lease, next work) error {
	m.puts.isDelivering.Store(true)
	defer m.puts.isDelivering.Store(false)
	switch {
	case next.gap != nil:
		isHeld, err := m.enter(ctx, l, time.Now())
		if isHeld {
			if m.handlerErr = m.reportGap(*next.gap); m.handlerErr == nil {
				m.exit(l, next.end, nil, time.Now())
			}
		}
		return err
	case len(next.records) == 0:
		return m.release(ctx, l, pb.Release_RELEASE_FINISH)
	case !m.takesBatches && next.array != nil:
		defer spareRecords.Put(new(next.array[:0]))
	}
	return m.call(ctx, l, next)
}

// call runs the handler under a confirmed lease, once for a batch or else for each record. It stops at a failure.
func (m *membership) call(ctx context.Context, l *lease, next work) error {
	running := origin{shardID: l.Lease.ShardId}
	// The caller may compare the error, so the numbers go to the log. That also covers a panic.
	defer func() {
		if running.first != "" && (ctx.Err() == nil || !errors.Is(m.handlerErr, context.Canceled)) {
			m.logFailure("the handler", running)
		}
	}()

	now := time.Now()
	isChecked := false
	for rest := next.records; len(rest) > 0; {
		batch := rest
		end := next.end
		if !m.takesBatches && len(rest) > 1 {
			batch = rest[:1]
			end = rest[0].position()
		}
		rest = rest[len(batch):]
		if !isChecked {
			if isHeld, err := m.enter(ctx, l, now); !isHeld {
				return err
			}
		}
		running.first = batch[0].SequenceNumber
		running.last = end.sequenceNumber
		if m.handlerErr = m.handler(batch); m.handlerErr != nil {
			return nil
		}
		puts := m.puts.endCall(running.shardID, running.first, running.last)
		running.first = ""

		if isChecked = len(rest) > 0 && time.Since(now) < sharedCheckTime && ctx.Err() == nil; isChecked {
			m.mutex.Lock()
			l.process(end, puts)
			m.mutex.Unlock()
			continue
		}
		now = time.Now()
		if took, hasLapsed := m.exit(l, end, puts, now); m.takesBatches {
			m.batchSize.learn(len(batch), took, m.leaseTime, hasLapsed)
		}
	}
	return nil
}

func (m *membership) logFailure(subject string, at origin) {
	skip := fmt.Sprintf("anabranch consumer skip %s %s --force --through %s", m.Stream, m.Group, at.last)
	m.Client.Logger.Error(subject+" failed, and the next run repeats that call; only if a record is the cause, "+
		"drop the records from the checkpoint to there with `"+skip+"`",
		"shard", at.shardID, "first", at.first, "last", at.last)
}

func (r *Record) position() position { return position{r.SequenceNumber, r.SubSequenceNumber} }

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

// records replaces the aggregates with their parts, without those up to the checkpoint.
func (m *membership) records(ctx context.Context, l *lease, stored []Record) []Record {
	if m.KeepAggregates {
		return stored
	}
	records := stored
	if hasAggregate(stored) {
		records = nil
		for _, record := range stored {
			records = append(records, unpack(record, func() []*pb.Shard { return m.listShards(ctx, l.Lease.ShardId) })...)
		}
	}
	// A lease starts at its checkpoint, or after it.
	for len(records) > 0 && records[0].SequenceNumber == l.Checkpoint.GetSequenceNumber() &&
		(records[0].SubSequenceNumber == nil || *records[0].SubSequenceNumber <= l.Checkpoint.GetSubSequenceNumber()) {
		records = records[1:]
	}
	return records
}

func hasAggregate(records []Record) bool {
	for index := range records {
		if bytes.HasPrefix(records[index].Data, aggregateMagic) {
			return true
		}
	}
	return false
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
