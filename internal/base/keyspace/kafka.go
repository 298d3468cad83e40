package keyspace

import (
	"encoding/binary"
	"hash/crc32"
)

// Murmur2Partition returns the partition, out of n, to which Kafka's Java client sends a key by default.
func Murmur2Partition(key []byte, n int) int { return int(murmur2(key)&0x7fffffff) % n }

// CRC32Partition returns the partition, out of n, to which librdkafka sends a key by default.
func CRC32Partition(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }

// murmur2 returns the 32-bit MurmurHash2 of b, with Kafka's seed.
func murmur2(b []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(b) > 0 {
		var tail [4]byte
		copy(tail[:], b)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
