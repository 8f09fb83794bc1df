package anabranch

import (
	"bytes"
	"crypto/md5"
	"math/big"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
	"anabranch/internal/kpl"
)

// How long after a reshard its producers' aggregates may still be aimed at the old shards. It exceeds their retry time.
const reshardSeconds = 120

// An aggregated record of KPL has these bytes, a protobuf message, and the MD5 of that message.
var aggregateMagic = []byte{0xf3, 0x89, 0x9a, 0xc2}

// parseHashKey returns 16 big-endian bytes, or nil.
func parseHashKey(decimal string) []byte {
	key, ok := new(big.Int).SetString(decimal[:min(len(decimal), 64)], 10)
	if !ok || key.Sign() < 0 || key.BitLen() > 128 {
		return nil
	}
	return key.FillBytes(make([]byte, md5.Size))
}

// unpack returns the parts of a record, or the record itself if it is not a valid aggregate. Every part counts,
// whichever shard has the aggregate. isResent has the one exception.
func unpack(whole Record, listShards func() []*pb.Shard) []Record {
	body, hasMagic := bytes.CutPrefix(whole.Data, aggregateMagic)
	end := len(body) - md5.Size
	var aggregate kpl.Aggregate
	if !hasMagic || end <= 0 || md5.Sum(body[:end]) != [md5.Size]byte(body[end:]) || proto.Unmarshal(body[:end], &aggregate) != nil {
		return []Record{whole}
	}

	parts := make([]Record, 0, len(aggregate.Parts))
	for index, part := range aggregate.Parts {
		if part.Data == nil || part.PartitionKeyIndex == nil || *part.PartitionKeyIndex >= uint64(len(aggregate.PartitionKeys)) {
			return []Record{whole}
		}
		explicit := part.ExplicitHashKeyIndex
		if explicit != nil && (*explicit >= uint64(len(aggregate.ExplicitHashKeys)) || parseHashKey(aggregate.ExplicitHashKeys[*explicit]) == nil) {
			return []Record{whole}
		}
		record := whole
		record.PartitionKey = aggregate.PartitionKeys[*part.PartitionKeyIndex]
		record.Data = part.Data
		record.SubSequenceNumber = new(uint64(index))
		parts = append(parts, record)
	}
	if len(parts) == 0 || isResent(&aggregate, whole, listShards) {
		return nil
	}
	return parts
}

// isResent returns whether the parts of a valid aggregate follow again.
//
// The Rust producer up to 0.7.0 tagged its aggregates "atomic". If a reshard put one into a shard that lacks some of its
// keys, it sent all the parts again. A copy in another stream has the tag too, but was never resent. So only a recent
// reshard of this very stream counts.
func isResent(aggregate *kpl.Aggregate, whole Record, listShards func() []*pb.Shard) bool {
	if !slices.ContainsFunc(aggregate.Parts[0].Tags, func(tag *kpl.Tag) bool { return tag.Key == "atomic" }) {
		return false
	}
	number := parseSequenceNumber(whole.SequenceNumber)
	since := number.arrivalSecond - reshardSeconds
	if number.creationSecond < since {
		return false
	}

	shards := listShards()
	at := slices.IndexFunc(shards, func(shard *pb.Shard) bool { return shard.ShardId == whole.ShardID })
	if at < 0 {
		return false
	}
	own := hashKeysOf(shards[at])
	span := spanOf(aggregate)
	return !own.covers(span) && slices.ContainsFunc(shards, func(shard *pb.Shard) bool {
		if shard.EndingSequenceNumber == nil {
			return false
		}
		ending := parseSequenceNumber(*shard.EndingSequenceNumber)
		keys := hashKeysOf(shard)
		return ending.shard < number.shard && ending.arrivalSecond >= since && keys.covers(span) && keys.overlaps(own)
	})
}

// A closed shard's ending sequence number has the time of its closing as the arrival.
type sequenceNumber struct{ creationSecond, arrivalSecond, shard int64 }

func parseSequenceNumber(decimal string) sequenceNumber {
	number, ok := new(big.Int).SetString(decimal, 10)
	if !ok {
		return sequenceNumber{}
	}
	bits := func(lowest, count uint) int64 {
		field := new(big.Int).Rsh(number, lowest)
		return field.And(field, big.NewInt(1<<count-1)).Int64()
	}
	return sequenceNumber{creationSecond: bits(148, 36), arrivalSecond: bits(36, 36), shard: bits(4, 32)}
}

// hashKeys includes both ends.
type hashKeys struct{ first, last []byte }

func hashKeysOf(shard *pb.Shard) hashKeys {
	return hashKeys{parseHashKey(shard.HashKeyRange.GetStart()), parseHashKey(shard.HashKeyRange.GetEnd())}
}

// spanOf returns the hash keys from the lowest to the highest of the parts.
func spanOf(aggregate *kpl.Aggregate) hashKeys {
	digests := make([][md5.Size]byte, len(aggregate.PartitionKeys))
	for index, key := range aggregate.PartitionKeys {
		digests[index] = md5.Sum([]byte(key))
	}
	keys := make([][]byte, len(aggregate.Parts))
	for index, part := range aggregate.Parts {
		if explicit := part.ExplicitHashKeyIndex; explicit != nil {
			keys[index] = parseHashKey(aggregate.ExplicitHashKeys[*explicit])
		} else {
			keys[index] = digests[*part.PartitionKeyIndex][:]
		}
	}
	return hashKeys{slices.MinFunc(keys, bytes.Compare), slices.MaxFunc(keys, bytes.Compare)}
}

func (k hashKeys) covers(other hashKeys) bool {
	return bytes.Compare(k.first, other.first) <= 0 && bytes.Compare(other.last, k.last) <= 0
}

func (k hashKeys) overlaps(other hashKeys) bool {
	return bytes.Compare(k.first, other.last) <= 0 && bytes.Compare(other.first, k.last) <= 0
}
