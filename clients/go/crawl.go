package anabranch

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const (
	// The pause between checks, and the time after which one is late.
	crawlCheckTime = 4 * time.Second
	// If the next call crawls within this time, the link is slow, and leaving again would only repeat the transfer.
	slowLinkTime = 30 * time.Second
)

// crawlWatch finds a path that loses many packets. Its events can keep arriving, while each shard waits long for its
// turn. A health check on the same connection shows the delay, whatever the number of shards. It outlives a call.
type crawlWatch struct{ crawledAt time.Time }

// watch runs until the context ends, or a check is late. It then calls abort, unless the link is slow.
func (w *crawlWatch) watch(ctx context.Context, conn *grpc.ClientConn, abort func()) {
	for isLate := false; !isLate; {
		select {
		case <-time.After(crawlCheckTime):
		case <-ctx.Done():
			return
		}

		checkCtx, cancel := context.WithTimeout(ctx, crawlCheckTime)
		_, err := health.NewHealthClient(conn).Check(checkCtx, &health.HealthCheckRequest{})
		cancel()
		isLate = status.Code(err) == codes.DeadlineExceeded && ctx.Err() == nil
	}

	if time.Since(w.crawledAt) > slowLinkTime {
		abort()
	}
	w.crawledAt = time.Now()
}
