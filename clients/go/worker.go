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

// The handler's speed is unknown at first.
const firstBatchRecords = 25

// Record is a stored record, or a part of an aggregate.
type Record struct {
	PartitionKey            string
	Data                    []byte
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
	LeaseTime      time.Duration   // Sets the group's. A call of the handler should need less than two thirds of it.
	MaxRecords     int             // The largest batch, up to 10,000. Default: 500.
	KeepAggregates bool            // Passes KPL's aggregates whole.
	OnGap          func(Gap) error // An error ends Run. Default: a warning in the log.
}

// Run processes records until the context ends, a call fails permanently, or the handler fails. In each case it
// checkpoints the records whose handler has succeeded, and leaves the group. It returns nil after a clean stop.
//
// The handler's context ends one lease time after ctx, and at least ten seconds, so that a stop lets the current
// call finish.
func (w Worker) Run(ctx context.Context, handler func(context.Context, Record) error) error {
	return w.run(ctx, 1, func(ctx context.Context, batch []Record) error { return handler(ctx, batch[0]) })
}

// RunBatches is like Run, with 1 to MaxRecords records of one shard in each call.
func (w Worker) RunBatches(ctx context.Context, handler func(context.Context, []Record) error) error {
	return w.run(ctx, 0, handler)
}

func (w Worker) run(ctx context.Context, batchMax int, handler func(context.Context, []Record) error) (err error) {
	if err := w.resolve(); err != nil {
		return err
	}
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))

	m := &membership{Worker: w, request: w.request(), batchMax: cmp.Or(batchMax, w.MaxRecords), batchSize: firstBatchRecords}
	m.keeper = keeper{control: link{client: &w.Client, activity: "calling"}, leaseTime: 10 * time.Second, wake: make(chan struct{}, 1)}
	defer context.AfterFunc(ctx, func() { m.locked(func() { time.AfterFunc(max(m.leaseTime, closeTime), cancel) }) })()
	m.handler = func(batch []Record) error { return handler(lasting, batch) }
	var keeping sync.WaitGroup
	keeping.Go(func() { m.keeper.run(lasting) })
	defer func() {
		cancel()
		keeping.Wait()
		err = cmp.Or(m.handlerErr, err, m.close(ctx))
	}()
	return m.stayJoined(ctx)
}

// resolve fills in the defaults, and checks the settings.
func (w *Worker) resolve() error {
	if w.MaxRecords = cmp.Or(w.MaxRecords, 500); w.MaxRecords < 1 || w.MaxRecords > 10_000 {
		return fmt.Errorf("MaxRecords must be 1 to 10,000, not %d", w.MaxRecords)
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
