package anabranch

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"slices"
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
	// Results share allocations of this many, so a program that keeps one keeps little else.
	resultsPerBlock = 64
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
	producer *Producer
	number   uint64
	size     int32
	isTaken  atomic.Bool // Whether Wait or a flush has returned its failure.

	// The producer's mutex guards the rest, until the record is settled.
	isSettled  bool
	isReturned bool   // Whether the current call has failed it, so that the next one sends it again.
	index      uint32 // Its place in stored.
	stored     *pb.ProduceStoredRange
	err        error
	done       chan struct{} // Created by the first Wait that blocks.
	retry      *retry
	caller     context.Context // That of its Put, until it is settled.
	call       *handlerCall    // The call of a worker's handler that has put it.
}

// retry is the state of a record that a call has left without a result.
type retry struct {
	cause        error
	unknownSince time.Time // When it was first sent with an unknown outcome.
	failingSince time.Time
}

func (r *Result) retrying() *retry {
	if r.retry == nil {
		r.retry = &retry{}
	}
	return r.retry
}

func (r *Result) isTooLateToResend() bool {
	return r.retry != nil && exceeds(r.retry.unknownSince, resendTimeMax)
}

// Wait blocks until the record is durable on a majority of its replicas, and returns its location. It ends the
// record's linger, as soon as the producer has nothing in flight.
//
// If the record has failed permanently, it returns an [*Error]. If the context ends first, it returns the context's
// error. The record is still sent then, and Wait can be called again, from any goroutine.
func (r *Result) Wait(ctx context.Context) (Stored, error) {
	if done := r.producer.await(r); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
			return Stored{}, ctx.Err()
		}
	}
	if r.err != nil {
		r.isTaken.Store(true)
		if r.call != nil {
			r.call.takeFailure(r)
		}
		return Stored{}, r.err
	}
	number := parseDecimal(r.stored.FirstSequenceNumber)
	number.add(counterStep, uint64(r.index))
	return Stored{r.stored.ShardId, string(number.text())}, nil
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

	mutex        sync.Mutex
	changed      sync.Cond
	pending      []*batch // Those with records that have no result, in order.
	unsent       []*batch // The pending ones that the current call has yet to send.
	bytes        int
	spareResults []Result
	nextNumber   uint64
	urgentBelow  uint64 // The records below this number do not wait for a full batch.
	awaitedBelow uint64 // Those below this one wait only while others are in flight, so that batches still form.
	isClosed     bool
	rejection    *rejection
	flushes      flushes
	patience     patience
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
	p := &Producer{options: options, cancel: cancel, nextNumber: 1}
	p.changed.L = &p.mutex
	p.flushes.waiting = map[*flush]bool{}
	p.log = failureLog{logger: options.Client.Logger, stream: stream}
	p.open = &pb.ProduceOpen{Stream: streamRef(stream), WriterId: []byte(rand.Text()), UniqueNumbers: true, Packed: true}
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
	return p.put(ctx, partitionKey, nil, data)
}

// PutEntry is like Put, but allows an explicit hash key. The caller must not change the entry afterwards.
func (p *Producer) PutEntry(ctx context.Context, entry *pb.PutEntry) (*Result, error) {
	return p.put(ctx, entry.PartitionKey, entry.ExplicitHashKey, entry.Data)
}

func (p *Producer) put(ctx context.Context, partitionKey string, hashKey *string, data []byte) (*Result, error) {
	// Either fault would fail the record's whole call.
	size := len(partitionKey) + len(data)
	if size > recordBytesMax {
		return nil, fmt.Errorf("the record has %d bytes, and no stream accepts more than %d", size, recordBytesMax)
	} else if !utf8.ValidString(partitionKey) || (hashKey != nil && !utf8.ValidString(*hashKey)) {
		return nil, fmt.Errorf("the keys of the record %.256q must be UTF-8", partitionKey)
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

	if len(p.spareResults) == 0 {
		p.spareResults = make([]Result, resultsPerBlock)
	}
	r := &p.spareResults[0]
	p.spareResults = p.spareResults[1:]
	r.producer = p
	r.number = p.nextNumber
	r.size = int32(size)
	r.caller = ctx
	r.call = handlerPuts.note(p)
	p.nextNumber++
	p.bytes += size + recordOverheadBytes

	b := p.batchFor(r)
	if b.add(r, partitionKey, hashKey, data); b.isFull() && len(p.unsent) == 1 {
		p.changed.Broadcast()
	}
	return r, nil
}

func (p *Producer) batchFor(r *Result) *batch {
	if count := len(p.unsent); count > 0 && p.unsent[count-1].accepts(r) {
		return p.unsent[count-1]
	}
	b := newBatch()
	if len(p.unsent) > 0 {
		// Behind a full batch, it will probably fill too. Growing in steps would allocate five times as much.
		before := p.unsent[len(p.unsent)-1]
		b.results = slices.Grow(b.results, len(before.results))
		b.packed = slices.Grow(b.packed, min(len(before.packed), batchBytes))
	}
	p.pending = append(p.pending, b)
	// The first starts a linger, and the second ends it.
	if p.unsent = append(p.unsent, b); len(p.unsent) <= 2 {
		p.changed.Broadcast()
	}
	return b
}

// await returns a channel that is closed at the record's result, or nil if it has one.
func (p *Producer) await(r *Result) <-chan struct{} {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if r.isSettled {
		return nil
	}
	if r.done == nil {
		r.done = make(chan struct{})
	}
	if len(p.unsent) > 0 && p.awaitedBelow <= p.unsent[0].first() && r.number >= p.unsent[0].first() {
		p.changed.Broadcast()
	}
	p.awaitedBelow = max(p.awaitedBelow, r.number+1)
	return r.done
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
	if err := p.hurry(ctx, func() bool { return p.settledBelow() >= flush.end }); err != nil {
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
		count := 0
		for range p.unsettled() {
			count++
		}
		return fmt.Errorf("%d records have no result: %w", count, ctx.Err())
	}
	return nil
}

func (p *Producer) endLinger() {
	p.urgentBelow = p.nextNumber
	p.changed.Broadcast()
}

// wait releases the mutex until the condition holds or the context ends, and returns the condition.
func (p *Producer) wait(ctx context.Context, isReady func() bool) bool {
	if isReady() {
		return true
	}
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
		call := &produceCall{Producer: p, retried: map[uint64]*Error{}, invalidKeys: map[uint64]*Error{}}
		if err := call.run(ctx, link, failures); err != nil && !link.isTemporary(err) {
			p.rejection = &rejection{err: err, nextProbeAt: time.Now().Add(probePause)}
			p.failPending(AsError(err))
			link.close()
		}
		if len(call.retried) == 0 {
			failures = 0
		}
		for b, r := range p.unsettled() {
			if r.isTooLateToResend() || (r.retry != nil && exceeds(r.retry.failingSince, p.options.RetryTimeout)) {
				message := fmt.Sprintf("not acknowledged after %.0f s: %v", age(b.putAt).Seconds(), r.retry.cause)
				p.settle(b, r, &Error{Code: "TimedOut", Message: message})
			}
		}
		p.dropFinished()
	}
	p.failPending(errClosed)
}

// unsettled yields the records without a result, in order.
func (p *Producer) unsettled() iter.Seq2[*batch, *Result] {
	return func(yield func(*batch, *Result) bool) {
		for _, b := range p.pending {
			for _, r := range b.results {
				if !r.isSettled && !yield(b, r) {
					return
				}
			}
		}
	}
}

func (p *Producer) settledBelow() uint64 {
	for _, r := range p.unsettled() {
		return r.number
	}
	return p.nextNumber
}

func (p *Producer) failPending(failure *Error) {
	for b, r := range p.unsettled() {
		p.settle(b, r, failure)
	}
	p.dropFinished()
}

// settle must be followed by dropFinished, once for any number of records.
func (p *Producer) settle(b *batch, r *Result, failure *Error) {
	if failure != nil {
		r.err = &Error{failure.Code, failure.Message, failure.Status, r.retry != nil && !r.retry.unknownSince.IsZero()}
		p.flushes.record(r.number, r)
		p.log.record(r.err)
	}
	if r.call != nil {
		r.call.settle(r, p)
	}
	p.bytes -= int(r.size) + recordOverheadBytes
	b.unsettled--
	r.caller = nil
	r.isSettled = true
	if r.done != nil {
		close(r.done)
	}
}

func (p *Producer) dropFinished() {
	p.pending = slices.DeleteFunc(p.pending, func(b *batch) bool {
		if b.unsettled == 0 {
			b.recycle()
		}
		return b.unsettled == 0
	})
	p.changed.Broadcast()
}
