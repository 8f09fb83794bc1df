package anabranch

import (
	"encoding/binary"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	pb "anabranch/anabranchv1"
)

var compressor = must(zstd.NewWriter(nil))

func anyText(chance *rand.Rand) string {
	return strings.Repeat([]string{"a", "ä", "€"}[chance.IntN(3)], chance.IntN(1<<chance.IntN(10)))
}

// anyEvent returns an event in the packed form, and its records.
func anyEvent(chance *rand.Rand) (*pb.ConsumeResponse_Records, []Record) {
	base := new(big.Int).Lsh(big.NewInt(chance.Int64N(1<<38)), 148)
	packed := &pb.PackedRecords{SequenceNumberBase: base.String(), Chunks: make([][]byte, 2)}
	var records []Record
	for index := range 1 + chance.IntN(4) {
		counter := chance.Uint64() >> (1 + chance.IntN(63))
		arrival := time.UnixMilli(chance.Int64N(1 << 45)).UTC()
		count := 1 + chance.IntN(50)
		var body []byte
		for offset := range uint64(count) {
			number := new(big.Int).SetUint64(counter + offset)
			number.Lsh(number, 44).Add(number, big.NewInt(arrival.Unix())).Lsh(number, 36).Add(number, base)
			record := Record{anyText(chance), []byte(anyText(chance)), "shard", number.String(), nil, arrival, 7}
			records = append(records, record)
			body = append(binary.AppendUvarint(body, uint64(len(record.PartitionKey))), record.PartitionKey...)
			body = append(binary.AppendUvarint(body, uint64(len(record.Data))), record.Data...)
		}
		version := byte(plainChunk)
		if chance.IntN(2) == 0 {
			version = compressedChunk
			body = compressor.EncodeAll(body, binary.BigEndian.AppendUint64(nil, uint64(len(body))<<32))
		}
		header := struct {
			Counter, Arrival uint64
			Version, Flags   byte
			Count            uint16
			Length           uint32
		}{counter, uint64(arrival.UnixMilli()), version, 0, uint16(count), uint32(len(body))}
		packed.Chunks[index/2] = append(must(binary.Append(packed.Chunks[index/2], binary.BigEndian, header)), body...)
	}
	return &pb.ConsumeResponse_Records{Lease: &pb.Lease{ShardId: "shard", Epoch: 7}, Packed: packed}, records
}

func TestPlainAndCompressedChunksYieldTheirRecordsWithExactSequenceNumbers(t *testing.T) {
	for seed := range uint64(300) {
		event, expected := anyEvent(rand.New(rand.NewPCG(seed, 0)))
		records := must(recordsOf(event))
		for _, record := range records {
			_ = append(record.Data, "must not reach the next record"...)
		}
		equal(t, records, expected)
	}
}

func TestATruncatedChunkIsAnErrorAndACorruptOneCausesNoPanic(t *testing.T) {
	for seed := range uint64(1000) {
		chance := rand.New(rand.NewPCG(seed, 1))
		event, expected := anyEvent(chance)
		list := event.Packed.Chunks[0]
		event.Packed.Chunks[0] = list[:chance.IntN(len(list))]
		records, err := recordsOf(event)
		equal(t, err == errInvalidChunks || len(records) < len(expected), true)

		list[chance.IntN(min(len(list), 1<<chance.IntN(12)))] ^= 1 << chance.IntN(8)
		event.Packed.Chunks[0] = list
		_, err = recordsOf(event)
		equal(t, err == nil || err == errInvalidChunks, true)
	}
}

func TestACarryReachesEveryDigit(t *testing.T) {
	for digits := range 57 {
		nines := "0" + strings.Repeat("9", digits)
		number := parseDecimal(nines)
		number.add(step{1}, 1)
		equal(t, string(number.text()), "1"+strings.Repeat("0", digits))
	}
}
