package anabranch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

type handlerPutsKey struct{}

// origin names the records of one call of the handler.
type origin struct{ shardID, first, last string }

// handlerPuts notes the puts that get the context of one worker's handler. They hold the checkpoint until they are stored.
type handlerPuts struct {
	stop         func()
	isDelivering atomic.Bool                 // A goroutine can keep the context, and put while the worker is idle.
	current      atomic.Pointer[handlerCall] // Created at the first put, so that a call without one costs nothing.

	// The mutex also guards the calls. Its holder takes no other lock, and runs no code of the application.
	mutex    sync.Mutex
	failure  error
	failedAt origin
}

// handlerCall is one call of the handler that has put records.
type handlerCall struct {
	*handlerPuts
	producers []*Producer
	pending   int
	failed    map[*Result]*Producer // Without the failures that the call has taken.
	origin    *origin               // Set once the call has returned nil.
}

func handlerPutsOf(ctx context.Context) *handlerPuts {
	puts, _ := ctx.Value(handlerPutsKey{}).(*handlerPuts)
	return puts
}

// note returns the call that the put belongs to, if any.
func (h *handlerPuts) note(p *Producer) *handlerCall {
	if h == nil || !h.isDelivering.Load() {
		return nil
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	call := h.current.Load()
	if call == nil {
		call = &handlerCall{handlerPuts: h}
		h.current.Store(call)
	}
	if !slices.Contains(call.producers, p) {
		call.producers = append(call.producers, p)
	}
	call.pending++
	return call
}

// takeFailures leaves those of earlier calls, because a flush reports one failure for many puts.
func (h *handlerPuts) takeFailures(flushed *Producer) {
	if h == nil {
		return
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if call := h.current.Load(); call != nil {
		maps.DeleteFunc(call.failed, func(_ *Result, p *Producer) bool { return p == flushed })
	}
}

// endCall returns the call that has just succeeded, if it has put records.
func (h *handlerPuts) endCall(shardID, first, last string) *handlerCall {
	if h.current.Load() == nil {
		return nil
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	call := h.current.Swap(nil)
	call.origin = &origin{shardID, first, last}
	for r := range call.failed {
		call.fail(r.err)
	}
	return call
}

func (h *handlerPuts) firstFailure() (origin, error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.failedAt, h.failure
}

func (c *handlerCall) settle(r *Result, p *Producer) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.pending--
	if r.err == nil {
		return
	}
	if c.failed == nil {
		c.failed = map[*Result]*Producer{}
	}
	c.failed[r] = p
	if c.origin != nil {
		c.fail(r.err)
	}
}

func (c *handlerCall) takeFailure(r *Result) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.origin == nil {
		delete(c.failed, r)
	}
}

func (c *handlerCall) fail(err error) {
	if c.failure == nil {
		c.failure = err
		c.failedAt = *c.origin
		c.stop()
	}
}

// state is for a call that has returned.
func (c *handlerCall) state() (isStored, hasFailed bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.pending == 0 && len(c.failed) == 0, len(c.failed) > 0
}
