package anabranch

import "time"

// The handler's speed is unknown at first.
const firstBatchRecords = 25

// batchSize is how many records a call may get. It should end within the lease time, because a handover waits no longer.
type batchSize struct {
	records, recordsMax int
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

	switch varying := took - b.fixedTime; {
	case hasLapsed || varying > leaseTime:
		b.overrunRecords = size
		b.overrunTime = took
		b.records = max(int(time.Duration(size)*leaseTime/3/max(varying, leaseTime/3)), 1)
	case size == b.records && varying < leaseTime/6:
		b.records *= 2
	case size == b.records && varying < leaseTime/2:
		b.records += size / 8
	}
	b.records = min(b.records, b.recordsMax)
}
