package anabranch

import "time"

// The handler's speed is unknown at first.
const firstBatchRecords = 25

// batchSize is how many records a call may get. It should end within the lease time, because a handover and a stop
// wait for it.
type batchSize struct {
	records, recordsMax int
	maxCallTime         time.Duration
	hasTriedSeveral     bool // Whether the current run of long calls had one with several records.
	// The last call, if it was too long.
	overrunRecords int
	overrunTime    time.Duration
	fixedTime      time.Duration // The part of a long call that a smaller batch has not saved.
}

// learn takes a finished call. hasLapsed means that the lease may have ended during it, so that the batch repeats.
func (b *batchSize) learn(size int, took, leaseTime time.Duration, hasLapsed bool) {
	if hasLapsed {
		b.fixedTime = 0
	} else if size <= b.overrunRecords/2 && took > b.overrunTime*3/4 {
		b.fixedTime = took
		b.records = b.overrunRecords
	}
	b.fixedTime = min(b.fixedTime, took)
	b.overrunRecords = 0

	varying := took - b.fixedTime
	spare := leaseTime
	if b.fixedTime <= leaseTime {
		spare = max(leaseTime-b.fixedTime, leaseTime/4)
	}
	isFull := size == b.records
	// Only a worker that renews during a call can try other sizes without a risk to its lease.
	mayTry := b.maxCallTime > leaseTime
	isLong := varying > spare || isFull && mayTry && varying > spare/2
	b.hasTriedSeveral = (hasLapsed || isLong) && (b.hasTriedSeveral || size > 1)
	switch {
	case hasLapsed || isLong:
		b.overrunRecords = size
		b.overrunTime = took
		b.records = int(time.Duration(size) * spare / 3 / max(varying, spare/3))
		if isLong {
			b.records = min(b.records, size/2)
		}
		b.records = max(b.records, 1)
		// One record cannot show whether the cost is for the record or for the call.
		if !b.hasTriedSeveral && 2*took <= b.maxCallTime {
			b.records = 2
		}
	case isFull && varying < spare/2:
		b.records = max(int(time.Duration(size)*spare/2/max(varying, spare/4)), size+size/8)
		if mayTry {
			b.records = max(b.records, size+1)
		}
	}
	b.records = min(b.records, b.recordsMax)
}
