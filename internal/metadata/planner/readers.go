package planner

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"
)

// Reader is a consumer group or queue whose state may move between state stores.
type Reader struct {
	// Hash is a hash of the reader's identity, and Store is the number of the state store that has its state.
	Hash  uint64
	Store int
}

// SpreadReaders returns the state store that each reader should be in, given the number of stores to use.
//
// Each reader prefers one store, chosen by rendezvous hashing. That spreads any subset of the readers, such as the
// readers of one topic, and moves few readers when the number of stores changes. Hashing alone is uneven for a few
// hundred readers, so each store is limited to 10% more readers than the average. A reader that is alone in its store
// stays there. Applying the result and calling the function again changes nothing.
func SpreadReaders(readers []Reader, stores int) []int {
	capacity := (len(readers)*11 + stores*10 - 1) / (stores * 10)
	load, next, preferred := make([]int, stores), make([]int, len(readers)), make([]int, len(readers))
	for i, r := range readers {
		if next[i], preferred[i] = r.Store, preferredStore(r.Hash, stores); r.Store < stores {
			load[r.Store]++
		}
	}
	move := func(i, to int) {
		if next[i] < stores {
			load[next[i]]--
		}
		load[to]++
		next[i] = to
	}
	for moved := true; moved; {
		moved = false
		for i, from := range next {
			if to := preferred[i]; to != from && load[to] < capacity && (from >= stores || load[from] > 1) {
				move(i, to)
				moved = true
			}
		}
		// Evict readers from stores that are too full or no longer used, but only once no reader can move to the
		// store that it prefers.
		for i := 0; !moved && i < len(next); i++ {
			if next[i] >= stores || load[next[i]] > capacity {
				move(i, slices.Index(load, slices.Min(load)))
			}
		}
	}
	return next
}

func preferredStore(hash uint64, stores int) (best int) {
	var key [8]byte
	binary.LittleEndian.PutUint64(key[:], hash)
	var highest uint64
	for store := range stores {
		if score := xxh3.HashSeed(key[:], uint64(store)); score >= highest {
			best, highest = store, score
		}
	}
	return best
}
