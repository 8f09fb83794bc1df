package anabranch

import (
	"context"
	"math/rand/v2"
	"time"
)

// age also reads the wall clock, because leases and receipts expire while the machine is suspended.
func age(t time.Time) time.Duration { return ageAt(time.Now(), t) }

func ageAt(now, t time.Time) time.Duration {
	return max(now.Sub(t), time.Duration(now.UnixNano()-t.UnixNano()))
}

// exceeds is false for a time that is not set.
func exceeds(t time.Time, limit time.Duration) bool { return !t.IsZero() && age(t) > limit }

func pause(ctx context.Context, failures int) {
	longest := min(50*time.Millisecond<<min(failures, 5), time.Second)
	select {
	case <-ctx.Done():
	case <-time.After(longest - rand.N(longest/3)):
	}
}
