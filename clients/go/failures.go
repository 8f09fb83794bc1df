package anabranch

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"sync"
	"time"
)

const (
	failureLogInterval = time.Second
	// Many contexts never flush. At least this many keep their failure, and at most twice as many.
	callersMax = 5000
)

// flush waits for the records below the number end.
type flush struct {
	end    uint64
	failed *Result
}

// flushes gives the failures of records to the calls of Flush. The producer's mutex guards it.
type flushes struct {
	waiting      map[*flush]bool // Only those without a failure.
	unreported   *Result         // The first failure that no flush has returned.
	newest       *Result         // The failure with the highest number.
	newestNumber uint64
	// A failure of each context since its last flush.
	callers, olderCallers map[any]*Result
	forgotten             *Result // One that these have dropped before the program had seen it.
}

func callerKey(ctx context.Context) any {
	if reflect.ValueOf(ctx).Comparable() {
		return ctx
	}
	return ctx.Done()
}

func (f *flushes) begin(end uint64) *flush {
	begun := &flush{end, f.unreported}
	if begun.failed == nil {
		f.waiting[begun] = true
	}
	return begun
}

func (f *flushes) record(number uint64, failed *Result) {
	f.unreported = cmp.Or(f.unreported, failed)
	if number > f.newestNumber {
		f.newest = failed
		f.newestNumber = number
	}
	for waiting := range f.waiting {
		if number < waiting.end {
			waiting.failed = failed
			delete(f.waiting, waiting)
		}
	}

	if f.callers == nil || len(f.callers) == callersMax {
		f.forgotten = f.untaken(f.olderCallers)
		f.olderCallers = f.callers
		f.callers = map[any]*Result{}
	}
	if key := callerKey(failed.caller); f.callers[key] == nil || f.callers[key].isTaken.Load() {
		f.callers[key] = failed
	}
}

// report returns the error of a flush that has ended, and counts it as reported.
func (f *flushes) report(ctx context.Context, ended *flush) error {
	var own *Result
	if len(f.callers)+len(f.olderCallers) > 0 {
		key := callerKey(ctx)
		own = cmp.Or(f.olderCallers[key], f.callers[key])
		delete(f.olderCallers, key)
		delete(f.callers, key)
	}
	return f.take(ended, cmp.Or(own, ended.failed))
}

// reportLast is for Close. Another context's flush has returned only one of the failures before it.
func (f *flushes) reportLast(_ context.Context, ended *flush) error {
	failed := cmp.Or(ended.failed, f.untaken(f.olderCallers), f.untaken(f.callers))
	f.callers = nil
	f.olderCallers = nil
	f.forgotten = nil
	return f.take(ended, failed)
}

func (f *flushes) untaken(callers map[any]*Result) *Result {
	for _, failed := range callers {
		if !failed.isTaken.Load() {
			return failed
		}
	}
	return f.forgotten
}

func (f *flushes) take(ended *flush, failed *Result) error {
	if ended.failed != nil && f.unreported != nil {
		f.unreported = nil
		// A record that was put after this flush began still needs a flush of its own.
		if f.newestNumber >= ended.end {
			f.unreported = f.newest
		}
	}
	if failed == nil {
		return nil
	}
	failed.isTaken.Store(true)
	return failed.err
}

// failureLog joins the failures of one second in one line. It writes in a goroutine of its own, so that the application's
// log handler never runs under the producer's mutex.
type failureLog struct {
	logger  *slog.Logger
	stream  string
	writing sync.Mutex // Held while a line is written, so that Close waits for it.

	mutex      sync.Mutex
	count      int
	first      error
	quietUntil time.Time
}

func (l *failureLog) record(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.count++; l.count == 1 {
		l.first = err
		time.AfterFunc(time.Until(l.quietUntil), l.write)
	}
}

func (l *failureLog) write() {
	l.writing.Lock()
	defer l.writing.Unlock()
	if count, first := l.take(); count > 0 {
		l.logger.Error(fmt.Sprintf("records for %s have failed: %d, the first with %v", l.stream, count, first))
	}
}

func (l *failureLog) take() (count int, first error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if count = l.count; count > 0 {
		l.count = 0
		l.quietUntil = time.Now().Add(failureLogInterval)
	}
	return count, l.first
}
