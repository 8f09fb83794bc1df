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

// unpack returns the parts of a record, or the record itself if it is not a valid aggregate.
//
// During a reshard, parts can reach a shard outside their hash keys. Their producer resends them, so they are dropped.
// The tag "atomic" means that it resends the other parts too.
func unpack(whole Record, shard *pb.HashKeyRange) (parts []Record) {
	body, hasMagic := bytes.CutPrefix(whole.Data, aggregateMagic)
	end := len(body) - md5.Size
	var aggregate kpl.Aggregate
	if !hasMagic || end <= 0 || md5.Sum(body[:end]) != [md5.Size]byte(body[end:]) || proto.Unmarshal(body[:end], &aggregate) != nil {
		return []Record{whole}
	}

	first := parseHashKey(shard.Start)
	last := parseHashKey(shard.End)
	digests := make([][md5.Size]byte, len(aggregate.PartitionKeys))
	for index, key := range aggregate.PartitionKeys {
		digests[index] = md5.Sum([]byte(key))
	}
	isAtomic := false
	for index, part := range aggregate.Parts {
		if part.Data == nil || part.PartitionKeyIndex == nil || *part.PartitionKeyIndex >= uint64(len(digests)) {
			return []Record{whole}
		}
		var hashKey []byte
		if explicit := part.ExplicitHashKeyIndex; explicit == nil {
			hashKey = digests[*part.PartitionKeyIndex][:]
		} else if *explicit < uint64(len(aggregate.ExplicitHashKeys)) {
			hashKey = parseHashKey(aggregate.ExplicitHashKeys[*explicit])
		}
		if hashKey == nil {
			return []Record{whole}
		}
		isAtomic = isAtomic || slices.ContainsFunc(part.Tags, func(tag *kpl.Tag) bool { return tag.Key == "atomic" })
		if bytes.Compare(first, hashKey) <= 0 && bytes.Compare(hashKey, last) <= 0 {
			record := whole
			record.PartitionKey = aggregate.PartitionKeys[*part.PartitionKeyIndex]
			record.Data = part.Data
			record.SubSequenceNumber = new(uint64(index))
			parts = append(parts, record)
		}
	}
	if isAtomic && len(parts) < len(aggregate.Parts) {
		return nil
	}
	return parts
}
