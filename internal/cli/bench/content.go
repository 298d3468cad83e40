package bench

import (
	"encoding/binary"
	"math/bits"
)

// KeySize is the size of every key.
const KeySize = 16

// MinPayload is the minimum value size, which is the space needed for the record's ID.
const MinPayload = 8

// Plan assigns workers to topics. Each worker writes its records sequentially. If there are at least as many
// workers as topics, each worker writes to one topic; otherwise the workers cycle through the topics.
type Plan struct {
	Workers, Topics int
}

// Topic returns the index of the topic for a worker's n-th record.
func (p Plan) Topic(worker int, n uint64) int {
	if p.Workers >= p.Topics {
		return worker % p.Topics
	}
	return int((uint64(worker) + n*uint64(p.Workers)) % uint64(p.Topics))
}

// share returns the worker's index among the workers that write to the same topics, and the number of those
// workers.
func (p Plan) share(worker int) (i, of int) {
	if p.Workers < p.Topics {
		return worker, p.Workers
	}
	topic := worker % p.Topics
	return worker / p.Topics, (p.Workers-topic-1)/p.Topics + 1
}

// ID identifies a record by its worker and its sequence number within that worker.
type ID struct {
	Worker int
	N      uint64
}

const (
	numberBits = 40
	maxWorkers = 1 << (64 - numberBits)
)

// Content generates records and recognizes them when they are read back. Both key and value are derived from
// the seed and the record's ID. Keys are drawn uniformly from a fixed set, and values are incompressible
// pseudo-random bytes. The keys of a topic are divided among its workers, so that the order of a key is
// determined by a single worker.
//
// It is safe for concurrent use.
type Content struct {
	plan    Plan
	seed    uint64
	payload int
	keys    [][]byte
	// shares holds each worker's key set. It is precomputed because every verified record needs it.
	shares []share
}

// share is the set of keys that one worker writes. It has "own" keys, whose indexes start at "first" and are
// "of" apart.
//
// Record order is normally checked per key, and the field "lane" is then -1. If there are fewer keys than
// workers, order is checked per worker instead, and "lane" is the worker's index in that check.
type share struct{ first, of, own, lane int }

// NewContent returns a generator for values of payload bytes and the given number of distinct keys per topic.
func NewContent(seed uint64, payload, keys int, plan Plan) *Content {
	c := &Content{plan: plan, seed: seed, payload: payload, keys: make([][]byte, keys)}
	flat := make([]byte, keys*KeySize)
	fill(flat, seed^keySeed)
	for i := range c.keys {
		c.keys[i] = flat[i*KeySize : (i+1)*KeySize : (i+1)*KeySize]
	}
	c.shares = make([]share, plan.Workers)
	for w := range c.shares {
		c.shares[w] = shareOf(plan, w, keys)
	}
	return c
}

func shareOf(plan Plan, worker, keys int) share {
	i, of := plan.share(worker)
	if keys < of {
		return share{first: i % keys, of: 1, own: 1, lane: i}
	}
	return share{first: i, of: of, own: (keys-i-1)/of + 1, lane: -1}
}

// Record writes the record's value into value, whose length must be the payload size. It returns the key, which
// the caller must not modify.
func (c *Content) Record(id ID, value []byte) (key []byte) {
	x := c.scramble(id)
	binary.LittleEndian.PutUint64(value, x)
	fill(value[MinPayload:], x)
	return c.keys[c.key(id.Worker, x)]
}

// isValue reports whether value is the payload generated for a record. x is that record's ID after scrambling.
func (c *Content) isValue(value []byte, x uint64) bool {
	return len(value) == c.payload && binary.LittleEndian.Uint64(value) == x && matchesFill(value[MinPayload:], x)
}

// identify returns the record ID that is encoded in a generated value, both decoded and in the scrambled form
// that the value holds.
func (c *Content) identify(value []byte) (id ID, x uint64) {
	x = binary.LittleEndian.Uint64(value)
	y := x
	y ^= y >> 32
	y *= unmix
	y ^= y >> 32
	y -= c.seed
	return ID{Worker: int(y >> numberBits), N: y & (1<<numberBits - 1)}, x
}

// keyOf returns the key that belongs to value, or nil if the value is invalid.
func (c *Content) keyOf(value []byte) []byte {
	if len(value) == c.payload {
		if id, x := c.identify(value); id.Worker < c.plan.Workers {
			return c.keys[c.key(id.Worker, x)]
		}
	}
	return nil
}

// scramble maps an ID to a random-looking word. identify inverts it.
func (c *Content) scramble(id ID) uint64 {
	x := uint64(id.Worker)<<numberBits | id.N
	x += c.seed
	x ^= x >> 32
	x *= mix
	return x ^ x>>32
}

// key returns the index of the key for a worker's record with the scrambled ID x.
func (c *Content) key(worker int, x uint64) int {
	s := &c.shares[worker]
	draw, _ := bits.Mul64(word(x^keySeed), uint64(s.own))
	return int(draw)*s.of + s.first
}

// lane returns the index of the sequence within which a record's order is checked. That is normally its key, or
// its worker if several workers share a key.
func (c *Content) lane(worker, key int) int {
	if lane := c.shares[worker].lane; lane >= 0 {
		return lane
	}
	return key
}

// lanes returns the maximum number of record sequences in a topic whose order is checked separately. There is
// one per key, or one per worker if workers share keys.
func (c *Content) lanes() int { return max(len(c.keys), c.plan.Workers) }

// matchesFill reports whether b equals the bytes that fill generates from x.
func matchesFill(b []byte, x uint64) bool {
	diff := uint64(0)
	for len(b) >= 8 {
		x += step
		diff |= binary.LittleEndian.Uint64(b) ^ word(x)
		b = b[8:]
	}
	var tail [8]byte
	binary.LittleEndian.PutUint64(tail[:], word(x+step))
	for i := range b {
		diff |= uint64(b[i] ^ tail[i])
	}
	return diff == 0
}

// fill fills b with pseudo-random bytes seeded by x.
func fill(b []byte, x uint64) {
	for len(b) >= 8 {
		x += step
		binary.LittleEndian.PutUint64(b, word(x))
		b = b[8:]
	}
	var tail [8]byte
	binary.LittleEndian.PutUint64(tail[:], word(x+step))
	copy(b, tail[:])
}

// word is the mixing step of wyrand. It needs one multiplication per eight bytes, so generating and checking
// payloads is cheap compared with sending them.
func word(x uint64) uint64 {
	hi, lo := bits.Mul64(x, x^0xe7037ed1a0b428db)
	return hi ^ lo
}

const (
	step    = 0xa0761d6478bd642f
	keySeed = 0x589965cc75374cc3
	mix     = 0x9e3779b97f4a7c15
	// unmix is the inverse of mix modulo 2^64.
	unmix = 0xf1de83e19937733d
)
