package anabranch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

// readWatch limits one kind of wait on the connection of a Consume call. It outlives the call.
type readWatch struct {
	received *atomic.Int64
	mutex    sync.Mutex
	patience patience
}

// limit calls abort unless the wait ends in time, or half of the minimum rate arrives meanwhile. The result ends the wait.
func (w *readWatch) limit(short, longest time.Duration, abort func()) (end func()) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	since := time.Now()
	before := w.received.Load()
	var timer *time.Timer
	timer = time.AfterFunc(short, func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		if timer == nil {
			return
		}
		arrived := w.received.Load() - before
		before += arrived
		if transferTime(int(arrived)) >= short/2 || w.patience.excuses(since, longest) {
			timer.Reset(short)
		} else {
			abort()
		}
	})
	return func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		timer.Stop()
		timer = nil
	}
}

// check finds a path that loses many packets. Its events can keep arriving, while each shard waits long for its turn. A
// health check on the same connection shows that delay, whatever the number of shards.
func (w *readWatch) check(ctx context.Context, conn *grpc.ClientConn, abort func()) {
	for {
		select {
		case <-time.After(checkTime):
		case <-ctx.Done():
			return
		}
		end := w.limit(checkTime, patientTime, abort)
		_, _ = health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{})
		end()
	}
}
