package anabranch

import (
	"bytes"
	"encoding/binary"
	"math/big"
	"slices"
	"sort"
	"sync"
	"time"

	"google.golang.org/grpc/mem"

	pb "anabranch/anabranchv1"
)

const (
	batchRecords = 1000
	// Only results show that a link moves, so a larger batch would hide a stall for longer.
	batchBytes = 128 << 10

	hasHashKey   = 1
	hashKeyBytes = 16
)

// batch has records that are sent together. They are packed, as ProduceBatch in records.proto specifies. That form allows
// no gap between their numbers and no invalid hash key, so either turns them into messages.
type batch struct {
	results       []*Result
	packed        []byte
	messages      []*pb.ProduceRecord
	size          int // Data and keys, as credits count them.
	unsettled     int
	putAt, sentAt time.Time
	isSent        bool // By the current call.
	isLent        bool // Whether an earlier call has sent it. gRPC may still be reading its buffer then.
}

var spareBatches = sync.Pool{New: func() any { return &batch{} }}

func newBatch() *batch {
	b := spareBatches.Get().(*batch)
	b.putAt = time.Now()
	return b
}

// recycle takes a batch whose records all have results. It keeps no buffer that one large record has needed.
func (b *batch) recycle() {
	if !b.isLent && cap(b.packed) <= 2*batchBytes {
		clear(b.results)
		spareBatches.Put(&batch{results: b.results[:0], packed: b.packed[:0]})
	}
}

func (b *batch) first() uint64 { return b.results[0].number }

func (b *batch) last() uint64 { return b.results[len(b.results)-1].number }

func (b *batch) isFull() bool { return len(b.results) == batchRecords || b.size >= batchBytes }

func (b *batch) isInFlight(r *Result) bool { return b.isSent && !r.isReturned }

func (b *batch) isTooLateToResend() bool {
	return b.isLent && slices.ContainsFunc(b.results, (*Result).isTooLateToResend)
}

func (b *batch) accepts(r *Result) bool {
	return len(b.results) < batchRecords && b.size+int(r.size) <= batchBytes && b.last()+1 == r.number && b.sentAt.IsZero()
}

// add copies the record.
func (b *batch) add(r *Result, partitionKey string, hashKey *string, data []byte) {
	var packedHashKey []byte
	if hashKey != nil {
		// The server rejects other spellings.
		if packedHashKey = parseHashKey(*hashKey); *hashKeyText(packedHashKey) != *hashKey {
			b.unpack()
		}
	}
	b.results = append(b.results, r)
	b.unsettled++
	b.size += int(r.size)
	if b.messages != nil {
		entry := &pb.PutEntry{PartitionKey: partitionKey, ExplicitHashKey: hashKey, Data: bytes.Clone(data)}
		b.messages = append(b.messages, &pb.ProduceRecord{Number: r.number, Entry: entry})
		return
	}

	packed := b.packed
	if hashKey == nil {
		packed = append(packed, 0)
	} else {
		packed = append(append(packed, hasHashKey), packedHashKey...)
	}
	packed = append(binary.AppendUvarint(packed, uint64(len(partitionKey))), partitionKey...)
	b.packed = append(binary.AppendUvarint(packed, uint64(len(data))), data...)
}

func hashKeyText(packed []byte) *string { return new(new(big.Int).SetBytes(packed).String()) }

func (b *batch) unpack() {
	if b.messages != nil {
		return
	}
	b.messages = make([]*pb.ProduceRecord, len(b.results))
	for index, r := range b.results {
		entry := &pb.PutEntry{}
		rest := b.packed[1:]
		if b.packed[0] == hasHashKey {
			entry.ExplicitHashKey = hashKeyText(rest[:hashKeyBytes])
			rest = rest[hashKeyBytes:]
		}
		key, rest := cutField(rest)
		data, rest := cutField(rest)
		entry.PartitionKey = string(key)
		// A copy, so that one record that is retried does not keep the memory of all.
		entry.Data = bytes.Clone(data)
		b.messages[index] = &pb.ProduceRecord{Number: r.number, Entry: entry}
		b.packed = rest
	}
	b.packed = nil
}

// dropSettled prepares a resend.
func (b *batch) dropSettled() {
	if b.unsettled == len(b.results) {
		return
	}
	b.unpack()
	kept := batch{unsettled: b.unsettled, isLent: b.isLent, putAt: b.putAt, sentAt: b.sentAt}
	for index, r := range b.results {
		if !r.isSettled {
			kept.results = append(kept.results, r)
			kept.messages = append(kept.messages, b.messages[index])
			kept.size += int(r.size)
		}
	}
	*b = kept
}

func (b *batch) find(number uint64) *Result {
	if b.messages == nil {
		return b.results[number-b.first()]
	}
	return b.results[sort.Search(len(b.results), func(index int) bool { return b.results[index].number >= number })]
}

// continues returns whether one message can have both batches.
func (b *batch) continues(before *batch) bool {
	return b.messages == nil && before.messages == nil && b.first() == before.last()+1
}

// requestFor takes batches that each continue the one before.
func requestFor(batches []*batch, settledBelow uint64) batchRequest {
	first := batches[0]
	message := &pb.ProduceBatch{Batch: first.first(), SettledBelow: settledBelow, Records: first.messages}
	request := batchRequest{ProduceRequest: &pb.ProduceRequest{Step: &pb.ProduceRequest_Batch{Batch: message}}}
	if first.messages == nil {
		message.FirstNumber = first.first()
		for _, b := range batches {
			request.packed = append(request.packed, mem.SliceBuffer(b.packed))
		}
	}
	return request
}
