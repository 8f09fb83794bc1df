package anabranch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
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
	probeTime     = 2 * time.Second
	probePause    = time.Second
	// On a slow link, a ping would time out behind the records. At the minimum rate, a node opens its window every 32 s.
	uploadPingPause = 40 * time.Second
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
	caller        context.Context // That of its Put, until done is closed.
	call          *handlerCall    // The call of a worker's handler that has put it.
	isTaken       atomic.Bool     // Whether Wait or a flush has returned its failure.
}

// Wait blocks until the record is durable on a majority of its replicas, and returns its location.
//
// If the record has failed permanently, it returns an [*Error]. If the context ends first, it returns the context's
// error. The record is still sent then, and Wait can be called again, from any goroutine.
func (r *Result) Wait(ctx context.Context) (Stored, error) {
	select {
	case <-r.done:
		if r.err != nil {
			r.isTaken.Store(true)
			if r.call != nil {
				r.call.takeFailure(r)
			}
		}
		return r.stored, r.err
	case <-ctx.Done():
		return Stored{}, ctx.Err()
	}
}

// rejection is the permanent failure of the last call. A Put requests a probe, which is a call without records.
type rejection struct {
	err                      error
	nextProbeAt, probesUntil time.Time
}

// Producer stores each record once, in order for each partition key. Goroutines can share it.
type Producer struct {
	options ProducerOptions
	open    *pb.ProduceOpen
	cancel  context.CancelFunc
	running sync.WaitGroup
	log     failureLog

	mutex                    sync.Mutex
	changed                  sync.Cond
	pending                  map[uint64]*Result
	bytes                    int
	unsent                   []*Result // The pending records that the current call has yet to send.
	nextNumber, settledBelow uint64
	urgentBelow              uint64 // The records below this number do not wait for a full batch.
	isClosed                 bool
	rejection                *rejection
	flushes                  flushes
	patience                 patience
}

// NewProducer takes a stream's name or ARN. It connects only at the first Put, so it does not block, and fails only for
// an invalid option. Call [Producer.Close] before the program exits, or the buffered records are lost.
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
	p.flushes.waiting = map[*flush]bool{}
	p.log = failureLog{logger: options.Client.Logger, stream: stream}
	p.open = &pb.ProduceOpen{Stream: streamRef(stream), WriterId: []byte(rand.Text()), UniqueNumbers: true}
	p.open.RecordTimeout = durationpb.New(recordTimeout)
	p.running.Go(func() { p.run(ctx) })
	return p, nil
}

// Put queues a copy of a record, and returns before it is sent. [Result.Wait] or [Producer.Flush] shows whether it was
// stored. A record that fails does not stop later ones, even those with its key. With the context of a
// worker's handler, the record holds the worker's checkpoint until it is stored. See [Worker.Run].
//
// It blocks while BufferBytes are in use, until earlier records have their results. That is how a throttled or
// unavailable stream slows its producer. The context limits only that wait. If it ends, the error wraps the context's,
// and the record is not queued. A queued record cannot be withdrawn.
//
// It also fails, and queues nothing, for a record of over 10 MiB, for a key that is not UTF-8, and after Close. After a
// permanent failure such as a missing stream, it returns that [*Error] until the cause has ended. It waits up to 2 s to
// find that out.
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

	handlerPuts := handlerPutsOf(ctx)
	p.mutex.Lock()
	defer p.mutex.Unlock()
	err := p.hurry(ctx, func() bool { return p.bytes < p.options.BufferBytes || p.isClosed })
	if err != nil {
		return nil, err
	}
	if p.rejection != nil && !p.isClosed {
		p.probe(ctx, p.rejection)
	}
	if p.rejection != nil {
		return nil, p.rejection.err
	} else if p.isClosed {
		return nil, errClosed
	}

	record := &pb.ProduceRecord{Number: p.nextNumber, Entry: entry}
	result := &Result{done: make(chan struct{}), record: record, size: size, putAt: time.Now(), caller: ctx}
	result.call = handlerPuts.note(p)
	p.nextNumber++
	p.bytes += size + recordOverheadBytes
	p.pending[record.Number] = result
	p.unsent = append(p.unsent, result)
	if len(p.unsent) == 1 || len(p.unsent) == batchRecords {
		p.changed.Broadcast()
	}
	return result, nil
}

// Flush sends the queued records at once, and blocks until all that were put before it have their results. In an
// outage, that lasts until they time out, after about RetryTimeout. If the context ends first, the error wraps the
// context's. The records are still sent then, and the next Flush reports their failures.
//
// It returns the first failure since the last flush, or else that of a record that it has waited for. Even if other
// goroutines flush too, it returns the failure of a record that was put with this very context.
func (p *Producer) Flush(ctx context.Context) error { return p.flush(ctx, p.flushes.report) }

// Close rejects further puts, blocks as [Producer.Flush] does, and disconnects. It fails if any record has failed whose
// error the program has not seen, and for each failure since the last flush.
//
// It ignores the context's cancellation, so a service can pass the context that its signal has cancelled. At the
// context's deadline, the records without a result fail with the code Closed, although those in flight may be stored.
func (p *Producer) Close(ctx context.Context) error {
	p.mutex.Lock()
	p.isClosed = true
	p.mutex.Unlock()
	defer p.log.write()
	defer p.running.Wait()
	defer p.cancel()

	lasting := context.WithoutCancel(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		lasting, cancel = context.WithDeadline(lasting, deadline)
		defer cancel()
	}
	return p.flush(lasting, p.flushes.reportLast)
}

func (p *Producer) flush(ctx context.Context, report func(context.Context, *flush) error) error {
	handlerPuts := handlerPutsOf(ctx)
	p.mutex.Lock()
	defer p.mutex.Unlock()
	flush := p.flushes.begin(p.nextNumber)
	defer delete(p.flushes.waiting, flush)
	if err := p.hurry(ctx, func() bool { return p.settledBelow >= flush.end }); err != nil {
		return err
	}
	err := report(ctx, flush)
	if err != nil {
		handlerPuts.takeFailures(p)
	}
	return err
}

func (p *Producer) probe(ctx context.Context, last *rejection) {
	if now := time.Now(); now.After(last.nextProbeAt) {
		last.probesUntil = now.Add(probeTime)
		last.nextProbeAt = last.probesUntil.Add(probePause)
		p.changed.Broadcast()
	}
	probing, cancel := context.WithDeadline(ctx, last.probesUntil)
	defer cancel()
	p.wait(probing, func() bool { return p.rejection != last })
}

func (p *Producer) hasWork() bool {
	return len(p.pending) > 0 || (p.rejection != nil && time.Now().Before(p.rejection.probesUntil))
}

// hurry is like wait, but first ends the linger of the queued records.
func (p *Producer) hurry(ctx context.Context, isReady func() bool) error {
	if isReady() {
		return nil
	}
	p.endLinger()
	if !p.wait(ctx, isReady) {
		return fmt.Errorf("%d records have no result: %w", len(p.pending), ctx.Err())
	}
	return nil
}

func (p *Producer) endLinger() {
	p.urgentBelow = p.nextNumber
	p.changed.Broadcast()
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
	link := &link{client: &p.options.Client, activity: "sending", pingPause: uploadPingPause}
	defer link.close()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for failures := 0; p.wait(ctx, p.hasWork) && ctx.Err() == nil; failures++ {
		call := &produceCall{Producer: p, inFlight: map[uint64]*Result{}, retried: map[uint64]*Error{}, invalidKeys: map[uint64]*Error{}}
		if err := call.run(ctx, link, failures); err != nil && !link.isTemporary(err) {
			p.rejection = &rejection{err: err, nextProbeAt: time.Now().Add(probePause)}
			p.failPending(AsError(err))
			link.close()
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
	p.failPending(errClosed)
}

func (p *Producer) failPending(failure *Error) {
	for _, r := range p.pending {
		p.settle(r, failure)
	}
	p.changed.Broadcast()
}

func (p *Producer) settle(r *Result, failure *Error) {
	r.err = nil
	if failure != nil {
		r.err = &Error{failure.Code, failure.Message, failure.Status, !r.unknownSince.IsZero()}
		p.flushes.record(r.record.Number, r)
		p.log.record(r.err)
	}
	if r.call != nil {
		r.call.settle(r, p)
	}
	delete(p.pending, r.record.Number)
	for p.settledBelow < p.nextNumber && p.pending[p.settledBelow] == nil {
		p.settledBelow++
	}
	p.bytes -= r.size + recordOverheadBytes
	r.record = nil
	r.caller = nil
	close(r.done)
	p.changed.Broadcast()
}
