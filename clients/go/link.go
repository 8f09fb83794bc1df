package anabranch

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "anabranch/anabranchv1"
)

// link is one connection, which moves to the next endpoint after a temporary failure.
type link struct {
	client    *Client
	activity  string
	pingPause time.Duration // The silence before a ping, if not the default.
	mutex     sync.Mutex
	current   int
	conn      *grpc.ClientConn
	received  atomic.Int64 // The bytes of all its connections.
}

func (l *link) isTemporary(err error) bool {
	switch AsError(err).Status {
	// A proxy ends a call with Unknown or Canceled.
	case codes.Unavailable, codes.Internal, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Unknown, codes.Canceled:
		return true
	}
	return AsError(err).Code == "ExpiredTokenException" && l.client.Credentials != nil
}

// attempt lends the connection to call, and turns its failure into an Error.
func (l *link) attempt(ctx context.Context, call func(*grpc.ClientConn) error) (err error) {
	l.mutex.Lock()
	if l.conn == nil {
		l.conn, err = l.client.open(l.client.Endpoints[l.current], &l.received, l.pingPause)
	}
	conn := l.conn
	l.mutex.Unlock()
	if err == nil {
		err = call(conn)
	}
	if err == nil {
		return nil
	}

	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isTemporary(err) && conn == l.conn && ctx.Err() == nil {
		l.reportRetry(err)
		l.current = (l.current + 1) % len(l.client.Endpoints)
		l.close()
	}
	return AsError(err)
}

func (l *link) reportRetry(err error) {
	l.client.Logger.Warn(fmt.Sprintf("%s again: %s: %v", l.activity, l.client.Endpoints[l.current], AsError(err)))
}

func (l *link) close() {
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

func streamRef(stream string) *pb.StreamRef {
	if strings.HasPrefix(stream, "arn:") {
		return &pb.StreamRef{By: &pb.StreamRef_Arn{Arn: stream}}
	}
	return &pb.StreamRef{By: &pb.StreamRef_Name{Name: stream}}
}
