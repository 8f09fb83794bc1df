package anabranch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	pb "anabranch/anabranchv1"
)

const (
	recordBytesMax      = 10 << 20
	recordOverheadBytes = 400
	// How long the server retries a record. After a failure, the other shards wait for up to this time.
	recordTimeout = 5 * time.Second
	// A stream keeps its receipts for at least two minutes. A later resend could be stored again.
	resendTimeMax = 90 * time.Second
)

var errClosed = &Error{Code: "Closed", Message: "the producer is closed"}

// ProducerOptions are optional.
type ProducerOptions struct {
	Client       Client
	Linger       time.Duration // How long a record waits for a batch. Default: 20 ms. Negative: not at all.
	BufferBytes  int           // Put blocks while the records without a result need this much. Default: 32 MiB.
	RetryTimeout time.Duration // How long a record is retried without progress. Default: 90 s.
}

// Stored is the location of a durable record.
type Stored struct{ ShardID, SequenceNumber string }

// Result is the future outcome of one record.
type Result struct {
	done          chan struct{}
	stored        Stored
	err           error // Until done is closed, the cause of the last retry.
	record        *pb.ProduceRecord
	size          int
	putAt, sentAt time.Time
	unknownSince  time.Time // When it was first sent with an unknown outcome.
	failingSince  time.Time
}

// Wait returns the record's location, its *Error, or the context's error.
func (r *Result) Wait(ctx context.Context) (Stored, error) {
	select {
	case <-r.done:
		return r.stored, r.err
	case <-ctx.Done():
		return Stored{}, ctx.Err()
	}
}

// Producer stores each record once, in order for each partition key. Goroutines can share it.
type Producer struct {
	options ProducerOptions
	open    *pb.ProduceOpen
	cancel  context.CancelFunc
	running sync.WaitGroup

	mutex                    sync.Mutex
	changed                  sync.Cond
	pending                  map[uint64]*Result
	bytes                    int
	unsent                   []*Result // The pending records that the current call has yet to send.
	nextNumber, settledBelow uint64
	urgentBelow              uint64 // The records below this number do not wait for a full batch.
	closed, unreported       error
}

// NewProducer takes a stream's name or ARN. It connects at the first Put.
func NewProducer(stream string, options ProducerOptions) (*Producer, error) {
	if options.BufferBytes < 0 || options.RetryTimeout < 0 {
		return nil, fmt.Errorf("BufferBytes %d and RetryTimeout %v must not be negative", options.BufferBytes, options.RetryTimeout)
	}
	if err := options.Client.resolve(); err != nil {
		return nil, err
	}
	options.Linger = cmp.Or(options.Linger, 20*time.Millisecond)
	options.BufferBytes = cmp.Or(options.BufferBytes, 32<<20)
	options.RetryTimeout = cmp.Or(options.RetryTimeout, 90*time.Second)

	ctx, cancel := context.WithCancel(context.Background())
	p := &Producer{options: options, cancel: cancel, pending: map[uint64]*Result{}, nextNumber: 1, settledBelow: 1}
	p.changed.L = &p.mutex
	p.open = &pb.ProduceOpen{Stream: streamRef(stream), WriterId: []byte(rand.Text()), UniqueNumbers: true}
	p.open.RecordTimeout = durationpb.New(recordTimeout)
	p.running.Go(func() { p.run(ctx) })
	return p, nil
}

// Put queues a copy of a record. It blocks while the buffer is full, and the context limits only that wait.
func (p *Producer) Put(ctx context.Context, partitionKey string, data []byte) (*Result, error) {
	return p.PutEntry(ctx, &pb.PutEntry{PartitionKey: partitionKey, Data: bytes.Clone(data)})
}

// PutEntry is like Put, but allows an explicit hash key. The caller must not change the entry afterwards.
func (p *Producer) PutEntry(ctx context.Context, entry *pb.PutEntry) (*Result, error) {
	// Either fault would fail the record's whole call.
	size := len(entry.PartitionKey) + len(entry.Data)
	if size > recordBytesMax {
		return nil, fmt.Errorf("the record has %d bytes, and no stream accepts more than %d", size, recordBytesMax)
	} else if !utf8.ValidString(entry.PartitionKey) || !utf8.ValidString(entry.GetExplicitHashKey()) {
		return nil, fmt.Errorf("the keys of the record %.256q must be UTF-8", entry.PartitionKey)
	}

	p.mutex.Lock()
	defer p.mutex.Unlock()
	err := p.hurry(ctx, func() bool { return p.bytes < p.options.BufferBytes || p.closed != nil })
	if err = cmp.Or(err, p.closed); err != nil {
		return nil, err
	}
	record := &pb.ProduceRecord{Number: p.nextNumber, Entry: entry}
	result := &Result{done: make(chan struct{}), record: record, size: size, putAt: time.Now()}
	p.nextNumber++
	p.bytes += size + recordOverheadBytes
	p.pending[record.Number] = result
	p.unsent = append(p.unsent, result)
	if len(p.unsent) == 1 || len(p.unsent) == batchRecords {
		p.changed.Broadcast()
	}
	return result, nil
}

// Flush waits for the results of all earlier records. It returns the first failure since the last flush.
func (p *Producer) Flush(ctx context.Context) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	end := p.nextNumber
	if err := p.hurry(ctx, func() bool { return p.settledBelow >= end }); err != nil {
		return err
	}
	err := p.unreported
	p.unreported = nil
	return err
}

// Close flushes and disconnects. The records that have no result when the context ends fail.
func (p *Producer) Close(ctx context.Context) error {
	p.mutex.Lock()
	p.closed = cmp.Or[error](p.closed, errClosed)
	p.mutex.Unlock()
	defer p.running.Wait()
	defer p.cancel()
	return p.Flush(ctx)
}

// hurry is like wait, but first ends the linger of the queued records.
func (p *Producer) hurry(ctx context.Context, isReady func() bool) error {
	if isReady() {
		return nil
	}
	p.urgentBelow = p.nextNumber
	p.changed.Broadcast()
	if !p.wait(ctx, isReady) {
		return fmt.Errorf("%d records have no result: %w", len(p.pending), ctx.Err())
	}
	return nil
}

// wait releases the mutex until the condition holds or the context ends, and returns the condition.
func (p *Producer) wait(ctx context.Context, isReady func() bool) bool {
	stop := context.AfterFunc(ctx, func() {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		p.changed.Broadcast()
	})
	defer stop()
	for !isReady() && ctx.Err() == nil {
		p.changed.Wait()
	}
	return isReady()
}

func (p *Producer) run(ctx context.Context) {
	link := &link{client: &p.options.Client, activity: "sending"}
	defer link.close()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for failures := 0; p.wait(ctx, func() bool { return len(p.pending) > 0 }) && ctx.Err() == nil; failures++ {
		call := &produceCall{Producer: p, inFlight: map[uint64]*Result{}, retried: map[uint64]*Error{}, invalidKeys: map[uint64]*Error{}}
		if err := call.run(ctx, link, failures); err != nil && !link.isTemporary(err) {
			p.closed = err
			break
		}
		if len(call.retried) == 0 {
			failures = 0
		}
		for _, r := range p.pending {
			if exceeds(r.failingSince, p.options.RetryTimeout) || exceeds(r.unknownSince, resendTimeMax) {
				message := fmt.Sprintf("not acknowledged after %.0f s: %v", age(r.putAt).Seconds(), r.err)
				p.settle(r, &Error{Code: "TimedOut", Message: message})
			}
		}
	}
	for _, r := range p.pending {
		p.settle(r, AsError(p.closed))
	}
}

func (p *Producer) settle(r *Result, failure *Error) {
	r.err = nil
	if failure != nil {
		r.err = &Error{failure.Code, failure.Message, failure.Status, !r.unknownSince.IsZero()}
		p.unreported = cmp.Or(p.unreported, r.err)
	}
	delete(p.pending, r.record.Number)
	for p.settledBelow < p.nextNumber && p.pending[p.settledBelow] == nil {
		p.settledBelow++
	}
	p.bytes -= r.size + recordOverheadBytes
	r.record = nil
	close(r.done)
	p.changed.Broadcast()
}
