package anabranch

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

// decoded returns the message that the server receives.
func decoded(settledBelow uint64, batches ...*batch) *pb.ProduceBatch {
	var request pb.ProduceRequest
	if err := proto.Unmarshal(must(codec{}.Marshal(requestFor(batches, settledBelow))).Materialize(), &request); err != nil {
		panic(err)
	}
	return request.GetBatch()
}

func TestABatchHasTheDocumentedLayout(t *testing.T) {
	var b batch
	b.add(&Result{number: 7}, "a", nil, []byte("hi"))
	b.add(&Result{number: 8}, "b", new("258"), nil)
	message := decoded(0, &b)
	equal(t, message.FirstNumber, 7)
	equal(t, fmt.Sprintf("%x", message.PackedRecords), "000161026869"+"01"+fmt.Sprintf("%032x", 258)+"016200")
}

func TestAResentBatchHasExactlyTheRecordsWithoutAResult(t *testing.T) {
	const validKeys = 4
	hashKeys := []*string{nil, nil, new("0"), new(lastHashKey), new("01"), new("+1"), new(""), new("ten"), new(lastHashKey + "0")}
	for seed := range uint64(300) {
		chance := rand.New(rand.NewPCG(seed, 0))
		var b batch
		var expected []*pb.ProduceRecord
		isValid := true
		for number := range 2 + chance.Uint64N(10) {
			choice := chance.IntN(validKeys + int(seed%2)*(len(hashKeys)-validKeys))
			isValid = isValid && choice < validKeys
			entry := &pb.PutEntry{PartitionKey: anyText(chance), ExplicitHashKey: hashKeys[choice], Data: []byte(anyText(chance))}
			expected = append(expected, &pb.ProduceRecord{Number: 5 + number, Entry: entry})
			b.add(&Result{number: 5 + number, size: 1}, entry.PartitionKey, entry.ExplicitHashKey, entry.Data)
		}
		b.dropSettled()
		equal(t, len(decoded(0, &b).PackedRecords) > 0, isValid)

		for len(expected) > 1 {
			index := chance.IntN(len(expected))
			b.find(expected[index].Number).isSettled = true
			b.unsettled--
			expected = slices.Delete(expected, index, index+1)
			b.dropSettled()
			equal(t, proto.Equal(decoded(0, &b), &pb.ProduceBatch{Batch: expected[0].Number, Records: expected}), true)
			equal(t, b.size, len(expected))
		}
	}
}
