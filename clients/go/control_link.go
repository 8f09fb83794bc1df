package anabranch

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

const (
	connectTimeMax  = 30 * time.Second
	slowConnectTime = time.Second
)

// controlLink is a link for calls with a short deadline.
//
// A connection can take longer than that deadline, as when a name resolves slowly, and looks like a frozen node meanwhile.
// So the link continues on the next endpoint in time, but keeps its earlier attempts. The first to get a response wins.
// If that was slow, the link also connects to the next endpoint in advance, so that it can still leave a node in time.
type controlLink struct {
	link
	probing sync.WaitGroup

	// The link's mutex guards the rest.
	probes   map[*probe]bool
	selected *probe // The probe of the current endpoint.
	spare    *probe // It has had a response while the link had a connection.
}

// probe is the health check on a new connection.
type probe struct {
	conn     *grpc.ClientConn
	endpoint int
	took     time.Duration
	over     chan struct{} // Closed once it is not the selected one any more.
}

// prefer starts to connect to the endpoint, unless the link has a connection.
func (l *controlLink) prefer(endpoint int) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.conn == nil && (l.selected == nil || l.selected.endpoint != endpoint) {
		l.current = endpoint
		// The next call reports a failure.
		p, _ := l.startProbe(endpoint)
		l.selectProbe(p)
	}
}

// connect returns once the link has a connection, or the selected endpoint has had its time.
func (l *controlLink) connect(ctx context.Context, timeout time.Duration) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.conn == nil && l.spare != nil {
		l.adopt(l.spare, true)
	}
	if l.conn != nil {
		return nil
	}
	if l.selected == nil {
		p, err := l.startProbe(l.current)
		if err != nil {
			return AsError(err)
		}
		l.selectProbe(p)
	}

	awaited := l.selected
	l.mutex.Unlock()
	select {
	case <-awaited.over:
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	l.mutex.Lock()
	if l.conn != nil {
		return nil
	}

	err := &Error{Code: "DeadlineExceeded", Message: fmt.Sprintf("no connection after %v", timeout.Round(100*time.Millisecond)), Status: codes.DeadlineExceeded}
	if l.selected == awaited && ctx.Err() == nil {
		l.reportRetry(err)
		l.current = (l.current + 1) % len(l.client.Endpoints)
		l.selectProbe(nil)
	}
	return err
}

func (l *controlLink) startProbe(endpoint int) (*probe, error) {
	conn, err := l.client.open(l.client.Endpoints[endpoint], &l.received, l.pingPause)
	if err != nil {
		return nil, err
	}
	p := &probe{conn: conn, endpoint: endpoint, over: make(chan struct{})}
	if l.probes == nil {
		l.probes = map[*probe]bool{}
	}
	l.probes[p] = true
	l.probing.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeMax)
		defer cancel()
		startedAt := time.Now()
		_, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{})
		p.took = time.Since(startedAt)
		l.endProbe(p, !l.isTemporary(err))
	})
	return p, nil
}

// endProbe also keeps the failed connection of the selected endpoint, on which the next call then reports the cause.
func (l *controlLink) endProbe(p *probe, hasResponse bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	switch {
	case l.probes[p] && l.conn == nil && (hasResponse || p == l.selected):
		l.adopt(p, hasResponse)
	case l.probes[p] && hasResponse && l.spare == nil:
		l.spare = p
	default:
		delete(l.probes, p)
		p.conn.Close()
	}
	if p == l.selected {
		l.selectProbe(nil)
	}
}

func (l *controlLink) adopt(p *probe, hasResponse bool) {
	delete(l.probes, p)
	l.selectProbe(nil)
	l.conn = p.conn
	l.current = p.endpoint
	if !hasResponse {
		return
	}
	l.discardProbes()
	if count := len(l.client.Endpoints); p.took > slowConnectTime && count > 1 {
		// Without a spare, the link connects when it must.
		_, _ = l.startProbe((p.endpoint + 1) % count)
	}
}

func (l *controlLink) selectProbe(p *probe) {
	if l.selected != nil {
		close(l.selected.over)
	}
	l.selected = p
}

func (l *controlLink) discardProbes() {
	for p := range l.probes {
		p.conn.Close()
	}
	clear(l.probes)
	l.spare = nil
}

func (l *controlLink) shutDown() {
	l.mutex.Lock()
	l.discardProbes()
	l.close()
	l.mutex.Unlock()
	l.probing.Wait()
}
