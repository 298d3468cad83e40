package keyspace

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestMurmur2MatchesKafkaClient(t *testing.T) {
	client := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	rapid.Check(t, func(t *rapid.T) {
		key, n := append([]byte{}, rapid.SliceOf(rapid.Byte()).Draw(t, "key")...), rapid.IntRange(1, 4096).Draw(t, "partitions")
		if got, want := Murmur2Partition(key, n), client.Partition(&kgo.Record{Key: key}, n); got != want {
			t.Fatalf("partition = %d, want %d", got, want)
		}
	})
}

// The checksum has its highest bit set, and librdkafka treats it as unsigned.
func TestCRC32PartitionIsUnsigned(t *testing.T) {
	if got, want := CRC32Partition([]byte("123456789"), 1000), int(uint32(0xcbf43926)%1000); got != want {
		t.Errorf("partition = %d, want %d", got, want)
	}
}

func TestPlaceStaysInRangeAndKeepsItsOwnHashes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 4096).Draw(t, "partitions")
		in, hash := Part(rapid.IntRange(0, n-1).Draw(t, "partition"), n), ident.Position(rapid.Uint64().Draw(t, "hash"))
		if at := Place(in, hash); !in.Contains(at) || in.Contains(hash) && at != hash {
			t.Fatalf("Place(%v, %x) = %x", in, hash, at)
		}
	})
}
