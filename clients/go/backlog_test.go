package anabranch

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

func numbered(first, count, size int, readAt time.Time) work {
	added := work{readAt: readAt, end: position{sequenceNumber: strconv.Itoa(first + count - 1)}}
	for number := first; number < first+count; number++ {
		added.records = append(added.records, Record{SequenceNumber: strconv.Itoa(number), Data: make([]byte, size), Arrival: readAt})
	}
	return added
}

func TestEachShardIsDeliveredInOrderInTimeAndNeverJoinedAcrossAGap(t *testing.T) {
	for seed := range uint64(100) {
		chance := rand.New(rand.NewPCG(seed, 0))
		maxWait := time.Duration(seed%2) * 20 * time.Second
		waiting := newBacklog(10, maxWait)
		leases := []*lease{{}, {}, {}}
		added := map[*lease]int{}
		taken := map[*lease]int{}
		gaps := map[*lease]map[int]bool{leases[0]: {}, leases[1]: {}, leases[2]: {}}
		for second := range int64(220) {
			now := time.Unix(second, 0)
			if l := leases[chance.IntN(3)]; second < 200 && chance.IntN(20) == 0 {
				waiting.add(l, work{gap: &Gap{}, end: position{sequenceNumber: strconv.Itoa(added[l])}, readAt: now})
				gaps[l][added[l]] = true
				added[l]++
			} else if second < 200 {
				count := 1 + chance.IntN(12)
				waiting.add(l, numbered(added[l], count, 0, now))
				added[l] += count
			}

			for l, next := waiting.take(10, now); l != nil; l, next = waiting.take(10, now) {
				for _, record := range next.records {
					equal(t, record.SequenceNumber, strconv.Itoa(taken[l]))
					taken[l]++
				}
				if next.gap != nil {
					taken[l]++
				} else {
					waited := now.Sub(next.records[0].Arrival)
					equal(t, len(next.records) <= 10 && waited <= maxWait, true)
					equal(t, len(next.records) == 10 || waited == maxWait || gaps[l][taken[l]], true)
				}
				equal(t, next.end.sequenceNumber, strconv.Itoa(taken[l]-1))
			}
		}
		equal(t, taken, added)
		equal(t, waiting.size, 0)
	}
}

func TestTheLargestBatchStopsWaitingWhenMemoryIsShort(t *testing.T) {
	now := time.Now()
	waiting := newBacklog(1000, time.Minute)
	next := func() *lease {
		l, _ := waiting.take(1000, now)
		return l
	}
	small := &lease{}
	large := &lease{}
	waiting.add(small, numbered(0, 1, 1<<20, now))
	waiting.add(large, numbered(0, 62, 1<<20, now))
	equal(t, next(), nil)
	waiting.add(small, numbered(1, 1, 1<<20, now))
	equal(t, next() == large, true)
	equal(t, next(), nil)
}

func TestBatchesShrinkToFitTheLeaseTimeUnlessThatSavesNoTime(t *testing.T) {
	const leaseTime = 10 * time.Second
	// firstCall has the records and the seconds of an earlier call.
	sizes := func(callSeconds, recordSeconds int, isRenewed bool, firstCall ...int) (sizes []int) {
		size := batchSize{records: 25, recordsMax: 500}
		if isRenewed {
			size.maxCallTime = 300 * time.Second
		}
		if firstCall != nil {
			size.learn(firstCall[0], time.Duration(firstCall[1])*time.Second, leaseTime, false)
		}
		for range 8 {
			sizes = append(sizes, size.records)
			took := time.Duration(callSeconds+size.records*recordSeconds) * time.Second
			size.learn(size.records, took, leaseTime, !isRenewed && took > leaseTime)
		}
		return sizes
	}
	equal(t, sizes(0, 1, true)[:3], []int{25, 3, 5})
	equal(t, sizes(0, 12, true), []int{25, 1, 1, 1, 1, 1, 1, 1})
	equal(t, sizes(12, 0, true), []int{25, 6, 25, 50, 100, 200, 400, 500})
	equal(t, sizes(12, 0, false), []int{25, 6, 1, 1, 1, 1, 1, 1})
	equal(t, sizes(6, 0, true), []int{25, 12, 25, 50, 100, 200, 400, 500})
	equal(t, sizes(6, 0, false), []int{25, 25, 25, 25, 25, 25, 25, 25})
	equal(t, sizes(2, 0, true, 25, 30), []int{2, 4, 8, 16, 32, 64, 128, 256})
	equal(t, sizes(12, 0, true, 1, 12), []int{2, 1, 2, 4, 8, 16, 32, 64})
	equal(t, sizes(0, 12, true, 1, 12), []int{2, 1, 1, 1, 1, 1, 1, 1})
}

func TestAQuietShardWaitsForOneBatchOfABusyOne(t *testing.T) {
	waiting := newBacklog(10, 0)
	busy, quiet := &lease{}, &lease{}
	waiting.add(busy, numbered(0, 100, 0, time.Unix(0, 0)))
	waiting.add(quiet, numbered(0, 1, 0, time.Unix(1, 0)))
	for turn, expected := range []*lease{busy, quiet, busy} {
		l, _ := waiting.take(10, time.Unix(int64(2+turn), 0))
		equal(t, l == expected, true)
	}
}
