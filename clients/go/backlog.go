package anabranch

import "time"

const (
	recordOverhead  = 300
	backlogBytesMax = 8 << 20
	waitingBytesMax = 64 << 20
)

// work is records or a gap. With neither, the shard has ended.
type work struct {
	records []Record
	array   []Record // The whole slice, for its reuse after these last records of it.
	gap     *Gap
	end     position
	readAt  time.Time
}

type shardBacklog struct {
	queue         []work
	queuedAt      time.Time // The time of its first work or of its last delivery.
	size, records int
	breaks        int // The gaps and the shard's end. No batch continues across one, so the records before it do not wait.
}

// backlog has the received records that the handler has not got yet. It joins them into batches, and chooses the next shard.
type backlog struct {
	maxRecords int
	keepsApart bool // Joining would only copy the records if the handler gets one at a time.
	maxWait    time.Duration
	size       int
	shards     map[*lease]*shardBacklog
	// take returns nothing before this time, or while it is not set. It saves a pass over all shards for each event.
	dueAt time.Time
}

func newBacklog(maxRecords int, maxWait time.Duration) *backlog {
	return &backlog{maxRecords: maxRecords, maxWait: maxWait, shards: map[*lease]*shardBacklog{}}
}

func sizeOf(records []Record) (size int) {
	for index := range records {
		size += len(records[index].Data) + recordOverhead
	}
	return size
}

func (b *backlog) isFull() bool {
	if b.maxWait > 0 {
		return b.size > waitingBytesMax
	}
	return b.size > backlogBytesMax
}

func (b *backlog) add(l *lease, added work) {
	shard := b.shards[l]
	if shard == nil {
		shard = &shardBacklog{queuedAt: added.readAt}
		b.shards[l] = shard
	}
	shard.queue = append(shard.queue, added)
	if len(added.records) == 0 {
		shard.breaks++
	}
	b.count(shard, len(added.records), sizeOf(added.records))
	b.noteDue(b.shardDueAt(shard))
	if b.isFull() {
		b.noteDue(added.readAt)
	}
}

func (b *backlog) drop(l *lease) {
	if shard := b.shards[l]; shard != nil {
		b.size -= shard.size
		delete(b.shards, l)
	}
}

// take serves in turn the shards that need not wait. If memory is short, the largest batch stops waiting. It returns
// no lease if all must wait.
func (b *backlog) take(recordsMax int, now time.Time) (*lease, work) {
	if b.dueAt.IsZero() || now.Before(b.dueAt) {
		return nil, work{}
	}
	l := b.choose(now)
	if l == nil {
		return nil, work{}
	}

	shard := b.shards[l]
	shard.queuedAt = now
	taken := shard.queue[0]
	if len(taken.records) == 0 {
		shard.pop()
		shard.breaks--
	} else {
		if b.keepsApart {
			recordsMax = min(recordsMax, len(taken.records))
		}
		taken = shard.join(recordsMax)
		b.count(shard, -len(taken.records), -sizeOf(taken.records))
	}
	if len(shard.queue) == 0 {
		b.drop(l)
	}
	if len(b.shards) > 0 {
		b.noteDue(now)
	}
	return l, taken
}

// choose leaves the time at which the next shard is due in dueAt, apart from those that are due now.
func (b *backlog) choose(now time.Time) *lease {
	var oldest, largest *lease
	var oldestAt time.Time
	largestSize := 0
	b.dueAt = time.Time{}
	for l, shard := range b.shards {
		if dueAt := b.shardDueAt(shard); now.Before(dueAt) {
			b.noteDue(dueAt)
		} else if oldest == nil || shard.queuedAt.Before(oldestAt) {
			oldest = l
			oldestAt = shard.queuedAt
		}
		if shard.size > largestSize {
			largest = l
			largestSize = shard.size
		}
	}
	if oldest == nil && b.isFull() {
		return largest
	}
	return oldest
}

func (b *backlog) count(shard *shardBacklog, records, size int) {
	shard.records += records
	shard.size += size
	b.size += size
}

func (b *backlog) noteDue(at time.Time) {
	if b.dueAt.IsZero() || at.Before(b.dueAt) {
		b.dueAt = at
	}
}

func (b *backlog) shardDueAt(shard *shardBacklog) time.Time {
	if shard.breaks > 0 || shard.records >= b.maxRecords {
		return shard.queue[0].readAt
	}
	return shard.queue[0].readAt.Add(b.maxWait)
}

func (s *shardBacklog) pop() {
	s.queue[0] = work{}
	s.queue = s.queue[1:]
}

func (s *shardBacklog) join(recordsMax int) (batch work) {
	for len(s.queue) > 0 && len(s.queue[0].records) > 0 && len(batch.records) < recordsMax {
		next := &s.queue[0]
		count := min(len(next.records), recordsMax-len(batch.records))
		// The capacity keeps an append, also by the handler, away from the following records.
		if records := next.records[:count:count]; batch.records == nil {
			batch.records = records
		} else {
			batch.records = append(batch.records, records...)
		}

		batch.end = next.end
		if next.records = next.records[count:]; len(next.records) == 0 {
			batch.array = next.array
			s.pop()
		} else {
			batch.end = batch.records[len(batch.records)-1].position()
		}
	}
	return batch
}
