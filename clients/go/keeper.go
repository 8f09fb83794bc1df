package anabranch

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "anabranch/anabranchv1"
)

const closeTime = 10 * time.Second

// keeper checkpoints and renews a worker's leases, on a connection that carries no records. It renews between the
// calls of the handler, and during a call within its limit. A worker whose handler hangs therefore loses its shards.
type keeper struct {
	control     controlLink
	wake        chan struct{}
	maxCallTime time.Duration

	mutex         sync.Mutex
	leases        map[uint64]*lease // Only the handler's goroutine changes the map, the member and the lease time.
	member        *pb.Worker
	leaseTime     time.Duration
	renewedAt     time.Time
	isJoined      bool
	awaitsPuts    bool
	busyTime      time.Duration
	callStartedAt time.Time // Set while the application's code runs.
}

func (k *keeper) locked(change func()) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	change()
}

// Invoke makes the keeper a connection for the stubs, which gives each call a deadline.
func (k *keeper) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	k.mutex.Lock()
	// This is short enough to leave a frozen node within the lease time.
	timeout := min(max(k.leaseTime/3, time.Second), 5*time.Second)
	k.mutex.Unlock()
	if err := k.control.connect(ctx, timeout); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return k.control.attempt(ctx, func(conn *grpc.ClientConn) error { return conn.Invoke(limited, method, request, response) })
}

func (k *keeper) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	panic("records would delay the keeper's checkpoints")
}

// retry continues until the context ends. Leases outlast an outage, so giving up earlier would repeat records.
func (k *keeper) retry(ctx context.Context, attempt func(context.Context) error) error {
	for failures := 0; ; failures++ {
		err := attempt(ctx)
		if !k.control.isTemporary(err) {
			return err
		}
		if pause(ctx, failures); ctx.Err() != nil {
			return err
		}
	}
}

// enter lets the handler start with at least two thirds of the lease time left. It returns false if the lease has ended,
// or is revoked. The caller reads the clock, because one reading can end a call and start the next.
func (k *keeper) enter(ctx context.Context, l *lease, now time.Time) (bool, error) {
	for ; ctx.Err() == nil; now = time.Now() {
		k.mutex.Lock()
		isOver := l.hasEnded || l.release != pb.Release_RELEASE_UNSPECIFIED
		isConfirmed := ageAt(now, l.confirmedAt) < min(k.leaseTime/3, 5*time.Second)
		if l.isInHandler = !isOver && isConfirmed; l.isInHandler {
			k.callStartedAt = now
		}
		k.mutex.Unlock()
		if l.isInHandler {
			return true, nil
		}
		startedAt := time.Now()
		if err := k.retry(ctx, func(ctx context.Context) error { return k.checkpoint(ctx, l, !isOver) }); err != nil || isOver {
			return false, err
		}
		// With many shards these round trips add up. A busy worker confirms all its leases at once instead.
		k.locked(func() { k.busyTime += time.Since(startedAt) })
	}
	return false, ctx.Err()
}

// exit returns the time of the call, and whether the lease may have ended during it.
func (k *keeper) exit(l *lease, end position, puts *handlerCall, now time.Time) (took time.Duration, hasLapsed bool) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.checkOverrun(l, now)
	took = now.Sub(k.callStartedAt)
	hasLapsed = l.isOverrun
	k.callStartedAt = time.Time{}
	k.busyTime += took
	l.process(end, puts)
	l.isInHandler = false
	l.isOverrun = false
	return took, hasLapsed
}

// checkOverrun warns once if the running call may overlap the shard's next owner.
func (k *keeper) checkOverrun(l *lease, now time.Time) {
	// The limit of a handover ends a lease although it is confirmed.
	isRevoked := l.release != pb.Release_RELEASE_UNSPECIFIED
	if !l.isInHandler || l.isOverrun || (ageAt(now, l.confirmedAt) <= k.leaseTime && !(l.hasEnded && isRevoked)) {
		return
	}
	l.isOverrun = true
	remedy := "unless an outage caused this, set MaxCallTime or LeaseTime above the slowest call"
	if isRevoked {
		remedy += "; a handover waits for at most 300 s, or LeaseTime if that is longer"
	}
	const cause = "the handler has outlasted its lease, so the next owner may process the same records: "
	k.control.client.Logger.Warn(cause+remedy, "shard", l.Lease.ShardId)
}

// checkpoint stores the progress, and confirms or releases the lease. Unless forced, it skips a lease without changes.
func (k *keeper) checkpoint(ctx context.Context, l *lease, isForced bool) error {
	l.saving.Lock()
	defer l.saving.Unlock()
	k.mutex.Lock()
	defer k.mutex.Unlock()
	l.advance()
	processed := l.processed
	request := &pb.CheckpointRequest{Lease: l.Lease, Position: processed.message()}
	releases := l.isReleasing() && len(l.held) == 0
	if releases {
		request.Release = l.release
	}
	if l.hasEnded || !(isForced || releases || l.processed != l.saved) {
		return nil
	}

	sentAt := time.Now()
	k.mutex.Unlock()
	response, err := pb.NewConsumerGroupsClient(k).Checkpoint(ctx, request)
	k.mutex.Lock()
	switch {
	case AsError(err).Status == codes.Aborted:
		k.lose(l)
	case err != nil:
		return err
	case releases:
		l.hasEnded = true
	default:
		if response.Revoked {
			l.release = max(l.release, pb.Release_RELEASE_HAND_OVER)
		}
		l.confirmedAt = sentAt
		k.renewedAt = sentAt
	}
	l.saved = processed
	return nil
}

func (k *keeper) lose(l *lease) {
	if !l.hasEnded && (len(l.held) > 0 || l.processed != l.saved) {
		k.control.client.Logger.Warn("lost a lease: its records since the last checkpoint may repeat", "shard", l.Lease.ShardId)
	}
	l.hasEnded = true
}

// hurryPuts sends the puts that hold a checkpoint at once, and returns whether it can still advance.
func (k *keeper) hurryPuts(l *lease) bool {
	var producers []*Producer
	k.locked(func() { producers = l.awaitedProducers() })
	for _, p := range producers {
		p.mutex.Lock()
		p.endLinger()
		p.mutex.Unlock()
	}
	return len(producers) > 0
}

// awaitPuts renews the leases until no checkpoint waits for a put. The producers' retry time limits that.
func (k *keeper) awaitPuts(ctx context.Context) error {
	k.locked(func() { k.awaitsPuts = true })
	defer k.locked(func() { k.awaitsPuts = false })
	for checks := 0; ctx.Err() == nil; checks++ {
		isWaiting := false
		for _, l := range k.leases {
			isWaiting = k.hurryPuts(l) || isWaiting
		}
		if !isWaiting {
			return nil
		}
		pause(ctx, checks)
	}
	return ctx.Err()
}

// dropLeases stores all progress first.
func (k *keeper) dropLeases(ctx context.Context) error {
	results := make(chan error)
	for _, l := range k.leases {
		go func() { results <- k.checkpoint(ctx, l, false) }()
	}
	var err error
	for range len(k.leases) {
		err = cmp.Or(err, <-results)
	}
	if err != nil {
		return err
	}
	k.locked(func() { k.leases = map[uint64]*lease{} })
	return nil
}

func (k *keeper) close(ctx context.Context) error {
	defer k.control.shutDown()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTime)
	defer cancel()
	if err := k.retry(ctx, k.dropLeases); err != nil || k.member == nil {
		return err
	}
	// If this fails, the leases expire.
	_ = k.retry(ctx, func(ctx context.Context) error {
		_, err := pb.NewConsumerGroupsClient(k).Leave(ctx, &pb.LeaveRequest{Worker: k.member})
		return err
	})
	return nil
}

// run ignores failures. A lasting one also reaches the handler's goroutine, through Consume or enter.
func (k *keeper) run(ctx context.Context) {
	for ctx.Err() == nil {
		var calls sync.WaitGroup
		k.mutex.Lock()
		interval := min(k.leaseTime/6, time.Second)
		// The last renewal lasts until the limit.
		renewedTime := k.maxCallTime - k.leaseTime
		isInLongCall := renewedTime > 0 && exceeds(k.callStartedAt, interval/2) && !exceeds(k.callStartedAt, renewedTime+interval)
		// The events of a busy worker wait behind records, so only a checkpoint reveals a revoked lease in time.
		isBusy := isInLongCall || k.awaitsPuts || k.busyTime > interval/2
		k.busyTime = 0
		for _, l := range k.leases {
			k.checkOverrun(l, time.Now())
			// Only a checkpoint extends a handover that waits for puts.
			isReleasing := l.isReleasing()
			calls.Go(func() {
				if isReleasing {
					k.hurryPuts(l)
				}
				_ = k.checkpoint(ctx, l, isBusy || isReleasing)
			})
		}
		// Not only after a heartbeat, which can wait behind a large record.
		isDue := age(k.renewedAt)+interval > k.leaseTime/3
		if member := k.member; isDue && k.isJoined && (isInLongCall || k.callStartedAt.IsZero()) {
			calls.Go(func() { k.renew(ctx, member) })
		}
		k.mutex.Unlock()
		calls.Wait()

		select {
		case <-ctx.Done():
		case <-k.wake:
		case <-time.After(interval):
		}
	}
}

func (k *keeper) renew(ctx context.Context, member *pb.Worker) {
	sentAt := time.Now()
	if _, err := pb.NewConsumerGroupsClient(k).Renew(ctx, &pb.RenewRequest{Worker: member}); err == nil {
		k.locked(func() { k.renewedAt = sentAt })
	}
}

func (k *keeper) heartbeat(heartbeat *pb.ConsumeResponse_Heartbeat) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.member = heartbeat.Worker
	k.isJoined = true
	k.leaseTime = heartbeat.LeaseTime.AsDuration()
	if len(k.wake) == 0 {
		k.wake <- struct{}{}
	}
}
