package anabranch

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

const failureLogInterval = time.Second

// flush waits for the records below the number end.
type flush struct {
	end uint64
	err error
}

// flushes gives the failures of records to the calls of Flush. The producer's mutex guards it.
type flushes struct {
	waiting      map[*flush]bool // Only those without an error.
	unreported   error           // The first failure that no flush has returned.
	newest       error           // The failure with the highest number.
	newestNumber uint64
}

func (f *flushes) begin(end uint64) *flush {
	begun := &flush{end, f.unreported}
	if begun.err == nil {
		f.waiting[begun] = true
	}
	return begun
}

func (f *flushes) record(number uint64, err error) {
	f.unreported = cmp.Or(f.unreported, err)
	if number > f.newestNumber {
		f.newest = err
		f.newestNumber = number
	}
	for waiting := range f.waiting {
		if number < waiting.end {
			waiting.err = err
			delete(f.waiting, waiting)
		}
	}
}

// report returns the error of a flush that has ended, and counts it as reported.
func (f *flushes) report(ended *flush) error {
	if ended.err != nil && f.unreported != nil {
		f.unreported = nil
		// A record that was put after this flush began still needs a flush of its own.
		if f.newestNumber >= ended.end {
			f.unreported = f.newest
		}
	}
	return ended.err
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
