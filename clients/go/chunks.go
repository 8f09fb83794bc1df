package anabranch

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc/codes"

	pb "anabranch/anabranchv1"
)

// FollowResponse in records.proto specifies the layout.
const (
	chunkHeaderBytes       = 24
	plainChunk             = 1
	compressedChunk        = 3
	compressionHeaderBytes = 8
	// The server limits an event by its expanded size, to far less than this.
	expandedBytesMax = 64 << 20
	// Sequence numbers share allocations of this size, so a program that keeps one keeps little else.
	numberBlockBytes = 1024
)

var errInvalidChunks = &Error{Code: codes.DataLoss.String(), Message: "the server sent invalid chunks", Status: codes.DataLoss}

var expander = sync.OnceValue(func() *zstd.Decoder {
	// Only an invalid option can fail.
	decoder, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderLowmem(false))
	return decoder
})

// spareRecords has the empty slices that Run has finished with. A handler of batches may keep its slice.
var spareRecords = sync.Pool{New: func() any { return new([]Record) }}

type chunk struct {
	counter uint64
	arrival time.Time
	count   int
	records []byte
}

// recordsOf returns the records of an event, from whichever field has them. Their data are slices of the chunks.
func recordsOf(event *pb.ConsumeResponse_Records) ([]Record, error) {
	chunks, count, err := expand(event.GetPacked().GetChunks())
	if err != nil {
		return nil, err
	}
	shardID := event.Lease.GetShardId()
	epoch := event.Lease.GetEpoch()
	count += len(event.Records)
	records := slices.Grow(*spareRecords.Get().(*[]Record), count)
	for _, r := range event.Records {
		records = append(records, Record{r.PartitionKey, r.Data, shardID, r.SequenceNumber, nil, r.Arrival.AsTime(), epoch})
	}

	base := parseDecimal(event.GetPacked().GetSequenceNumberBase())
	var numbers strings.Builder
	for _, c := range chunks {
		number := base
		number.add(counterStep, c.counter)
		number.add(secondStep, uint64(c.arrival.Unix()))
		for range c.count {
			key, rest := cutField(c.records)
			data, rest := cutField(rest)
			if rest == nil {
				return nil, errInvalidChunks
			}
			c.records = rest

			digits := number.text()
			if numbers.Cap()-numbers.Len() < len(digits) {
				numbers.Reset()
				numbers.Grow(min(numberBlockBytes, len(digits)*(count-len(records))))
			}
			numbers.Write(digits)
			text := numbers.String()[numbers.Len()-len(digits):]
			records = append(records, Record{string(key), data, shardID, text, nil, c.arrival, epoch})
			number.add(counterStep, 1)
		}
		if len(c.records) > 0 {
			return nil, errInvalidChunks
		}
	}
	return records, nil
}

// expand returns the plain chunks of the lists, and the number of their records.
func expand(lists [][]byte) (chunks []chunk, count int, err error) {
	spareBytes := uint32(expandedBytesMax)
	for _, list := range lists {
		for len(list) > 0 {
			if len(list) < chunkHeaderBytes || uint64(binary.BigEndian.Uint32(list[20:])) > uint64(len(list)-chunkHeaderBytes) {
				return nil, 0, errInvalidChunks
			}
			end := chunkHeaderBytes + binary.BigEndian.Uint32(list[20:])
			c := chunk{
				counter: binary.BigEndian.Uint64(list),
				arrival: time.UnixMilli(int64(binary.BigEndian.Uint64(list[8:]))).UTC(),
				count:   int(binary.BigEndian.Uint16(list[18:])),
				records: list[chunkHeaderBytes:end],
			}
			version := list[16]
			flags := list[17]
			list = list[end:]

			if version == compressedChunk && len(c.records) >= compressionHeaderBytes && binary.BigEndian.Uint32(c.records) <= spareBytes {
				size := binary.BigEndian.Uint32(c.records)
				spareBytes -= size
				c.records, err = expander().DecodeAll(c.records[compressionHeaderBytes:], make([]byte, 0, size))
			} else if version != plainChunk {
				err = errInvalidChunks
			}
			// A record has at least its two lengths.
			if err != nil || flags != 0 || 2*c.count > len(c.records) {
				return nil, 0, errInvalidChunks
			}
			chunks = append(chunks, c)
			count += c.count
		}
	}
	return chunks, count, nil
}

// cutField splits off a varint length and that many bytes. The rest is nil if they are incomplete.
func cutField(packed []byte) (field, rest []byte) {
	length, start := binary.Uvarint(packed)
	if start <= 0 || length > uint64(len(packed)-start) {
		return nil, nil
	}
	// The capacity keeps a handler's append away from the next record.
	end := start + int(length)
	return packed[start:end:end], packed[end:]
}
