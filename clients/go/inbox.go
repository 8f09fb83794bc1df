package anabranch

import (
	"context"
	"sync/atomic"
	"time"

	pb "anabranch/anabranchv1"
)

const (
	inboxBytesMax  = 4 << 20
	inboxEventsMax = 8192
)

// event is a response of a Consume call, or the call's end.
type event struct {
	response *pb.ConsumeResponse
	records  []Record
	err      error
	size     int64
	readAt   time.Time
}

// inbox reads the events of a Consume call while the handler works, because gRPC cannot report which ones have arrived.
type inbox struct {
	events   chan event
	size     atomic.Int64
	hasSpace chan struct{}
}

func newInbox() *inbox {
	return &inbox{events: make(chan event, inboxEventsMax), hasSpace: make(chan struct{}, 1)}
}

// read runs until the call or the context ends. It calls abort if an event is late.
func (in *inbox) read(ctx context.Context, call pb.ConsumerGroups_ConsumeClient, leaseTime time.Duration, w *readWatch, abort func()) {
	for {
		limit := leaseTime/3 + lateTime
		end := w.limit(limit, limit+transferTime(recordBytesMax), abort)
		response, err := call.Recv()
		end()
		readAt := time.Now()
		if heartbeat := response.GetHeartbeat(); heartbeat != nil {
			leaseTime = heartbeat.LeaseTime.AsDuration()
		}

		var records []Record
		if event := response.GetRecords(); event != nil {
			records, err = recordsOf(event)
			event.Records = nil
			event.Packed = nil
		}
		size := int64(recordOverhead + sizeOf(records))
		in.size.Add(size)
		select {
		case in.events <- event{response, records, err, size, readAt}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}

		for in.size.Load() > inboxBytesMax {
			select {
			case <-in.hasSpace:
			case <-ctx.Done():
				return
			}
		}
	}
}

// take waits for the next event until the deadline, or without one until the context ends.
func (in *inbox) take(ctx context.Context, deadline time.Time) (next event, ok bool) {
	var expired <-chan time.Time
	if len(in.events) == 0 && !deadline.IsZero() {
		left := time.Until(deadline)
		if left <= 0 {
			return event{}, false
		}
		expired = time.After(left)
	}
	select {
	case next = <-in.events:
	case <-expired:
		return event{}, false
	case <-ctx.Done():
		return event{err: ctx.Err()}, true
	}

	if in.size.Add(-next.size)+next.size > inboxBytesMax && len(in.hasSpace) == 0 {
		in.hasSpace <- struct{}{}
	}
	return next, true
}
