package anabranch

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	pb "anabranch/anabranchv1"
)

const defaultMaxCallTime = 300 * time.Second

// Record is a stored record, or a part of an aggregate.
type Record struct {
	PartitionKey            string
	Data                    []byte // It shares memory with other records, so clone it to keep it for long.
	ShardID, SequenceNumber string
	SubSequenceNumber       *uint64 // Set for a part.
	Arrival                 time.Time
	Epoch                   uint64 // The fencing token of the lease.
}

// Gap reports that unread records up to the arrival time Until were trimmed. Without a sequence number, some may have
// expired.
type Gap struct {
	ShardID, LastSequenceNumber string
	Until                       time.Time
}

// Worker is a member of a consumer group. It calls its handler in the goroutine of Run, in order for each shard.
// Only Stream and Group are required.
type Worker struct {
	Stream, Group  string
	Client         Client
	Name           string          // Unique among the running workers. Default: the host's name and a random suffix.
	Start          *pb.GroupStart  // Applies only to a new group. Default: the oldest record.
	LeaseTime      time.Duration   // Sets the group's. A crashed worker loses its shards after this time.
	MaxRecords     int             // The largest batch, up to 10,000. Default: 500.
	KeepAggregates bool            // Passes KPL's aggregates whole.
	OnGap          func(Gap) error // An error ends Run. Default: a warning in the log.

	// MaxCallTime is how long the worker keeps its shards during one call of the handler. It is never below the lease
	// time. Default: 300 s, or the lease time if LeaseTime is set. A handover waits for such a call, but for at most
	// 300 s or the lease time, whichever is longer.
	MaxCallTime time.Duration
	// MaxWait is how long RunBatches waits for MaxRecords records of a shard. The wait ends early at the shard's end,
	// and if 64 MiB are waiting. A stop or a handover drops the waiting records, and the next owner reads them again.
	// Default: not at all.
	MaxWait time.Duration
}

// Run joins the group, and blocks while it calls the handler with one record at a time. It keeps waiting while it has
// no shard, and retries without a limit while no node responds.
//
// No checkpoint passes a call before the records that it has put with the handler's context are stored. The next call
// does not wait for them. A failed put ends Run, unless that same call has taken the failure with [Result.Wait] or
// [Producer.Flush].
//
// Cancel the context to stop it. The current call of the handler may finish: its own context ends only one lease time
// later, and at least ten seconds. However Run ends, it waits for the puts of the calls that have succeeded. It then
// checkpoints those calls and leaves the group, which takes up to 10 s. It returns nil after a clean stop, and otherwise
// one of these:
//
//   - The [*Error] of a put. The log names the call, and the next worker gets its records again.
//   - The handler's error, unchanged. The log has the shard and the sequence number, and the next worker gets that
//     record again.
//   - An [*Error] for a permanent failure, such as a missing stream, a missing permission or DuplicateWorkerName.
//   - The failure of the last checkpoint. The records since the previous one will repeat.
//   - An error that names an invalid setting.
func (w Worker) Run(ctx context.Context, handler func(context.Context, Record) error) error {
	w.MaxWait = 0
	return w.run(ctx, false, func(ctx context.Context, batch []Record) error { return handler(ctx, batch[0]) })
}

// RunBatches is like Run, with the waiting records of one shard in each call, up to MaxRecords.
func (w Worker) RunBatches(ctx context.Context, handler func(context.Context, []Record) error) error {
	return w.run(ctx, true, handler)
}

func (w Worker) run(ctx context.Context, takesBatches bool, handler func(context.Context, []Record) error) (err error) {
	if err := w.resolve(); err != nil {
		return err
	}
	m := &membership{Worker: w, request: w.request(), takesBatches: takesBatches}
	m.batchSize = batchSize{records: w.MaxRecords, recordsMax: w.MaxRecords, maxCallTime: w.MaxCallTime}
	// A program that waits for large batches has chosen their size.
	if takesBatches && w.MaxWait == 0 {
		m.batchSize.records = min(firstBatchRecords, w.MaxRecords)
	}
	m.keeper = keeper{leaseTime: 10 * time.Second, maxCallTime: w.MaxCallTime, wake: make(chan struct{}, 1)}
	m.control.link = link{client: &w.Client, activity: "calling"}

	ctx, m.puts.stop = context.WithCancel(ctx)
	defer m.puts.stop()
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	calling, cancelCall := context.WithCancel(context.WithValue(lasting, handlerPutsKey{}, &m.puts))
	defer context.AfterFunc(ctx, func() { m.locked(func() { time.AfterFunc(max(m.leaseTime, closeTime), cancelCall) }) })()
	m.handler = func(batch []Record) error { return handler(calling, batch) }

	var keeping sync.WaitGroup
	keeping.Go(func() { m.keeper.run(lasting) })
	defer func() {
		_ = m.awaitPuts(lasting)
		cancel()
		keeping.Wait()
		failedAt, putErr := m.puts.firstFailure()
		if putErr != nil {
			m.logFailure("a put of the handler", failedAt)
		}
		err = cmp.Or(putErr, m.handlerErr, err, m.close(ctx))
	}()
	return m.stayJoined(ctx)
}

// resolve fills in the defaults, and checks the settings.
func (w *Worker) resolve() error {
	if w.MaxRecords = cmp.Or(w.MaxRecords, 500); w.MaxRecords < 1 || w.MaxRecords > 10_000 {
		return fmt.Errorf("MaxRecords must be 1 to 10,000, not %d", w.MaxRecords)
	}
	if w.MaxCallTime < 0 || w.MaxWait < 0 {
		return fmt.Errorf("MaxCallTime %v and MaxWait %v must not be negative", w.MaxCallTime, w.MaxWait)
	}
	if w.LeaseTime == 0 {
		w.MaxCallTime = cmp.Or(w.MaxCallTime, defaultMaxCallTime)
	}
	return w.Client.resolve()
}

func (w Worker) request() *pb.ConsumeRequest {
	host, _ := os.Hostname()
	name := cmp.Or(w.Name, fmt.Sprintf("%.64s-%.12s", host, rand.Text()))
	group := &pb.GroupRef{Stream: streamRef(w.Stream), Name: w.Group}
	request := &pb.ConsumeRequest{Group: group, WorkerName: name, Start: w.Start, MaxRecords: uint32(w.MaxRecords)}
	if w.LeaseTime != 0 {
		request.LeaseTime = durationpb.New(w.LeaseTime)
	}
	return request
}
