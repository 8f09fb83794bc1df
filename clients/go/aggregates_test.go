package anabranch

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"math/big"
	"math/rand"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	pb "anabranch/anabranchv1"
)

type part struct{ key, explicitHashKey, data string }

const lastHashKey = "340282366920938463463374607431768211455"

func field(number byte, value string) string {
	return string(protowire.AppendString([]byte{number<<3 | 2}, value))
}

func sealed(message string) []byte {
	return fmt.Appendf(nil, "\xf3\x89\x9a\xc2%s%s", message, md5.Sum([]byte(message)))
}

// aggregate encodes up to 127 parts without the library's own message.
func aggregate(tag string, parts ...part) []byte {
	message := ""
	for index, p := range parts {
		indexes := []byte{1 << 3, byte(index)}
		if p.explicitHashKey != "" {
			indexes = append(indexes, 2<<3, byte(index))
		}
		message += field(1, p.key) + field(2, p.explicitHashKey)
		message += field(3, string(indexes)+field(3, p.data)+field(4, field(1, tag)))
	}
	return sealed(message)
}

func randomParts(rng *rand.Rand) (parts []part) {
	for range 1 + rng.Intn(6) {
		p := part{key: fmt.Sprint("kéy-", rng.Intn(9)), data: strings.Repeat(fmt.Sprint(rng.Int()), rng.Intn(9))}
		if rng.Intn(2) == 0 {
			p.explicitHashKey = fmt.Sprint(rng.Uint64())
		}
		parts = append(parts, p)
	}
	return parts
}

func neverListed() []*pb.Shard {
	panic("only an early aggregate with the tag needs the shards")
}

func TestEveryPartOfAnAggregateIsDelivered(t *testing.T) {
	for seed := range int64(500) {
		parts := randomParts(rand.New(rand.NewSource(seed)))
		var all []Record
		for index, p := range parts {
			all = append(all, Record{PartitionKey: p.key, Data: []byte(p.data), SubSequenceNumber: new(uint64(index))})
		}
		equal(t, unpack(Record{Data: aggregate("other", parts...)}, neverListed), all)
	}
}

const splitSecond = 1_800_000_000

func numberAt(shard, arrivalSecond int64) string {
	number := big.NewInt(shard<<4 | 2)
	for lowest, value := range map[uint]int64{184: 2, 148: splitSecond, 144: shard % 16, 80: 1<<63 - 1, 36: arrivalSecond} {
		number.Or(number, new(big.Int).Lsh(big.NewInt(value), lowest))
	}
	return number.String()
}

func openShard(index int64, first, last string) *pb.Shard {
	return &pb.Shard{ShardId: fmt.Sprintf("shardId-%012d", index), HashKeyRange: &pb.HashKeyRange{Start: first, End: last}}
}

func closedShard(index int64, first, last string, closedSecond int64) *pb.Shard {
	shard := openShard(index, first, last)
	shard.EndingSequenceNumber = new(numberAt(index, closedSecond))
	return shard
}

func TestOnlyATaggedAggregateForAShardThatHasJustClosedIsSkipped(t *testing.T) {
	own := openShard(10, "0", "8")
	parent := closedShard(9, "0", "9", splitSecond)
	partsOf := func(tag string, arrivalSecond int64, listShards func() []*pb.Shard) int {
		data := aggregate(tag, part{"key", "9", "a"}, part{"key", "5", "b"})
		return len(unpack(Record{Data: data, ShardID: own.ShardId, SequenceNumber: numberAt(10, arrivalSecond)}, listShards))
	}
	equal(t, partsOf("atomic", splitSecond+120, func() []*pb.Shard { return []*pb.Shard{parent, own} }), 0)
	equal(t, partsOf("atomic", splitSecond+121, neverListed), 2)
	equal(t, partsOf("other", splitSecond, neverListed), 2)

	for reason, shards := range map[string][]*pb.Shard{
		"its shard has all its keys":          {parent, openShard(10, "0", "9")},
		"the stream was never resharded":      {openShard(9, "0", "9"), own},
		"the parent lacked a key too":         {closedShard(9, "6", "9", splitSecond), own},
		"that ancestor closed long ago":       {closedShard(9, "0", "9", splitSecond-121), own},
		"that shard is a descendant":          {own, closedShard(11, "0", "9", splitSecond)},
		"that shard is no ancestor":           {closedShard(9, "5", "9", splitSecond), openShard(10, "0", "4")},
		"the listing has not found its shard": {parent},
	} {
		t.Run(reason, func(t *testing.T) { equal(t, partsOf("atomic", splitSecond, func() []*pb.Shard { return shards }), 2) })
	}
}

func staysWhole(t *testing.T, data []byte) {
	t.Helper()
	equal(t, unpack(Record{Data: data}, neverListed), []Record{{Data: data}})
}

func TestCorruptBytesStayWholeAndNeverPanicEvenWithARightDigest(t *testing.T) {
	for seed := range int64(2000) {
		rng := rand.New(rand.NewSource(seed))
		data := aggregate("other", randomParts(rng)...)
		staysWhole(t, data[:rng.Intn(len(data))])
		data[rng.Intn(len(data))] ^= byte(1 + rng.Intn(255))
		staysWhole(t, data)
		data = sealed(string(data[4 : len(data)-md5.Size]))
		for _, record := range unpack(Record{Data: data}, neverListed) {
			equal(t, bytes.Contains(data, record.Data), true)
		}
	}
}

func TestAnAggregateWithAnInvalidPartStaysWhole(t *testing.T) {
	for _, hashKey := range []string{"-1", lastHashKey + "0", "ten"} {
		staysWhole(t, aggregate("other", part{key: "good"}, part{key: "bad", explicitHashKey: hashKey}))
	}
	// Without data, without a key, and with a key that the table lacks.
	for _, invalid := range []string{"\x08\x00", "\x1a\x00", "\x08\x01\x1a\x00"} {
		staysWhole(t, sealed(field(1, "key")+field(3, invalid)))
	}
}
