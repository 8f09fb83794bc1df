package anabranch

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

// These timers tell a bad path from a slow one. docs/reference/timeouts.md states them for all clients. A path that loses
// many packets passes keepalive pings, and so does a proxy whose node is frozen.
const (
	bytesPerSecondMin = 16 << 10
	// The pause between health checks, and the time after which one is late.
	checkTime = 4 * time.Second
	// How long a heartbeat or a result may be overdue.
	lateTime = 8 * time.Second
	// How long a patient wait may be, and for how long after a late one the waits are patient.
	patientTime = 30 * time.Second
)

var (
	errLateHeartbeat = status.Error(codes.Unavailable, "the node's heartbeat is late")
	errCrawling      = status.Error(codes.Unavailable, "the connection delivers almost nothing")
	errNoResponse    = status.Error(codes.Unavailable, "the call got no response")
)

// orLate replaces the error of a cancelled call with the cause.
func orLate(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled {
		return cmp.Or(context.Cause(ctx), err)
	}
	return err
}

func transferTime(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / bytesPerSecondMin
}

// patience outlives a call. If the next one is late as well, the link is slow, and leaving again would only repeat the
// transfer.
type patience struct{ until time.Time }

// excuses notes that the wait which began at since is late, and returns whether it may continue.
func (p *patience) excuses(since time.Time, longest time.Duration) bool {
	isPatient := since.Before(p.until)
	p.until = time.Now().Add(patientTime)
	return isPatient && time.Since(since) < longest
}

// countingCredentials counts the bytes that arrive, because gRPC shows only whole messages.
type countingCredentials struct {
	credentials.TransportCredentials
	received *atomic.Int64
}

func (c countingCredentials) ClientHandshake(ctx context.Context, name string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.TransportCredentials.ClientHandshake(ctx, name, countingConn{conn, c.received})
}

type countingConn struct {
	net.Conn
	received *atomic.Int64
}

func (c countingConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	c.received.Add(int64(count))
	return count, err
}
