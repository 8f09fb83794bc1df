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
	// A lossy path passes keepalive pings, and so does a proxy whose node is frozen. A late heartbeat therefore ends the
	// call. If the next call is late as well, the link is slow, and gets a lease time and silenceMax.
	lateHeartbeat = 8 * time.Second
	patientTime   = 15 * time.Second
	silenceMax    = 20 * time.Second
)

// patience limits the waits for events. It outlives a call.
type patience struct{ until time.Time }

func (p *patience) limit(since time.Time, leaseTime time.Duration) time.Duration {
	if since.Before(p.until) {
		return leaseTime + silenceMax
	}
	return leaseTime/3 + lateHeartbeat
}

func (p *patience) noteWait(since, now time.Time, leaseTime time.Duration) {
	if now.Sub(since) >= leaseTime/3+lateHeartbeat {
		p.until = now.Add(patientTime)
	}
}

// event is a response of a Consume call, or the call's end.
type event struct {
	response *pb.ConsumeResponse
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

// read runs until the call or the context ends. It calls abort if the call is silent for too long.
func (in *inbox) read(ctx context.Context, call pb.ConsumerGroups_ConsumeClient, leaseTime time.Duration, p *patience, abort func()) {
	since := time.Now()
	silence := time.AfterFunc(p.limit(since, leaseTime), abort)
	for {
		response, err := call.Recv()
		silence.Stop()
		readAt := time.Now()
		p.noteWait(since, readAt, leaseTime)
		if heartbeat := response.GetHeartbeat(); heartbeat != nil {
			leaseTime = heartbeat.LeaseTime.AsDuration()
		}

		size := int64(recordOverhead)
		for _, record := range response.GetRecords().GetRecords() {
			size += int64(len(record.Data) + recordOverhead)
		}
		in.size.Add(size)
		select {
		case in.events <- event{response, err, size, readAt}:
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
		since = time.Now()
		silence.Reset(p.limit(since, leaseTime))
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
