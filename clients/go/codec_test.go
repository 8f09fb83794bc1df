package anabranch

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

func TestJoinedBatchesArriveAsOne(t *testing.T) {
	for seed := range uint64(300) {
		chance := rand.New(rand.NewPCG(seed, 0))
		first := 1 + chance.Uint64()>>(1+chance.IntN(63))
		expected := &pb.ProduceBatch{Batch: first, FirstNumber: first, SettledBelow: chance.Uint64N(first)}
		var batches []*batch
		for number := range 1 + chance.Uint64N(5) {
			b := &batch{}
			b.add(&Result{number: first + number}, anyText(chance), nil, []byte(anyText(chance)))
			equal(t, number == 0 || b.continues(batches[number-1]), true)
			batches = append(batches, b)
			expected.PackedRecords = append(expected.PackedRecords, b.packed...)
		}
		equal(t, proto.Equal(decoded(expected.SettledBelow, batches...), expected), true)
	}
}

func TestTheCodecReadsAnEventAsProtobufDoesEvenIfItIsCorrupt(t *testing.T) {
	for seed := range uint64(1000) {
		chance := rand.New(rand.NewPCG(seed, 0))
		event, _ := anyEvent(chance)
		event.MillisBehindLatest = chance.Uint64()
		event.Records = []*pb.Record{{Data: []byte(anyText(chance))}}
		encoded := must(proto.Marshal(&pb.ConsumeResponse{Event: &pb.ConsumeResponse_Records_{Records: event}}))
		if seed%2 == 1 {
			encoded[chance.IntN(min(len(encoded), 1<<chance.IntN(12)))] ^= 1 << chance.IntN(8)
		}

		var expected, read pb.ConsumeResponse
		cut := chance.IntN(len(encoded))
		err := codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded[:cut]), mem.SliceBuffer(encoded[cut:])}, &read)
		equal(t, err == nil, proto.Unmarshal(encoded, &expected) == nil)
		equal(t, err != nil || proto.Equal(&read, &expected), true)
	}
}
