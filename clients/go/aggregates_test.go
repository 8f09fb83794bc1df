package anabranch

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"math/big"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	pb "anabranch/anabranchv1"
)

type part struct{ key, explicitHashKey, data string }

var allHashKeys = &pb.HashKeyRange{Start: "0", End: "340282366920938463463374607431768211455"}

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

func randomParts(rng *rand.Rand) (parts []part, hashKeys []*big.Int) {
	for range 1 + rng.Intn(6) {
		p := part{key: fmt.Sprint("kéy-", rng.Intn(9)), data: strings.Repeat(fmt.Sprint(rng.Int()), rng.Intn(9))}
		digest := md5.Sum([]byte(p.key))
		hashKey := new(big.Int).SetBytes(digest[:])
		if rng.Intn(2) == 0 {
			p.explicitHashKey = hashKey.Rand(rng, hashKey).String()
		}
		parts = append(parts, p)
		hashKeys = append(hashKeys, hashKey)
	}
	return parts, hashKeys
}

func TestAShardKeepsItsOwnPartsAndNoneOfAMisroutedAtomicAggregate(t *testing.T) {
	for seed := range int64(500) {
		rng := rand.New(rand.NewSource(seed))
		parts, hashKeys := randomParts(rng)
		ends := []*big.Int{hashKeys[rng.Intn(len(parts))], hashKeys[rng.Intn(len(parts))]}
		slices.SortFunc(ends, (*big.Int).Cmp)
		shard := &pb.HashKeyRange{Start: ends[0].String(), End: ends[1].String()}
		var own []Record
		for index, p := range parts {
			if ends[0].Cmp(hashKeys[index]) <= 0 && hashKeys[index].Cmp(ends[1]) <= 0 {
				own = append(own, Record{PartitionKey: p.key, Data: []byte(p.data), SubSequenceNumber: new(uint64(index))})
			}
		}
		equal(t, unpack(Record{Data: aggregate("other", parts...)}, shard), own)
		if len(own) < len(parts) {
			own = nil
		}
		equal(t, unpack(Record{Data: aggregate("atomic", parts...)}, shard), own)
	}
}

func staysWhole(t *testing.T, data []byte) {
	t.Helper()
	equal(t, unpack(Record{Data: data}, allHashKeys), []Record{{Data: data}})
}

func TestCorruptBytesStayWholeAndNeverPanicEvenWithARightDigest(t *testing.T) {
	for seed := range int64(2000) {
		rng := rand.New(rand.NewSource(seed))
		parts, _ := randomParts(rng)
		data := aggregate("other", parts...)
		staysWhole(t, data[:rng.Intn(len(data))])
		data[rng.Intn(len(data))] ^= byte(1 + rng.Intn(255))
		staysWhole(t, data)
		data = sealed(string(data[4 : len(data)-md5.Size]))
		for _, record := range unpack(Record{Data: data}, allHashKeys) {
			equal(t, bytes.Contains(data, record.Data), true)
		}
	}
}

func TestAnAggregateWithAnInvalidPartStaysWhole(t *testing.T) {
	for _, hashKey := range []string{"-1", allHashKeys.End + "0", "ten"} {
		staysWhole(t, aggregate("other", part{key: "good"}, part{key: "bad", explicitHashKey: hashKey}))
	}
	// Without data, without a key, and with a key that the table lacks.
	for _, invalid := range []string{"\x08\x00", "\x1a\x00", "\x08\x01\x1a\x00"} {
		staysWhole(t, sealed(field(1, "key")+field(3, invalid)))
	}
}
