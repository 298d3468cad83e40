package storage_test

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
)

// templates holds unstamped batches in three size classes: much smaller than a journal block, a few blocks, and
// large enough for a direct sync. Values are random so that a lost sector is detectable, except that every
// eighth batch is zeros to cover the case where it is not.
var templates = sync.OnceValue(func() [3][][]byte {
	rng := rand.New(rand.NewPCG(1, 2))
	var t [3][][]byte
	for class, largest := range [3]int{600, 6000, 40_000} {
		for i := range 16 {
			t[class] = append(t[class], template(rng, largest/8+rng.IntN(largest), i%8 == 7, i%5 == 4))
		}
	}
	return t
})

// template builds a batch of one to four records with size bytes of values.
func template(rng *rand.Rand, size int, zeros, control bool) []byte {
	var o batch.Options
	if control {
		o.Kind = batch.Control
	}
	b := batch.NewBuilder(o)
	records := 1 + rng.IntN(4)
	for range records {
		value := make([]byte, size/records)
		for i := range value {
			if !zeros {
				value[i] = byte(rng.Uint32())
			}
		}
		if err := b.Add(&batch.Record{Key: []byte{'k', byte(rng.IntN(256))}, Value: value, Time: 1}); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// nextBatch returns a random batch that continues the tail t.
func nextBatch(rng *rand.Rand, epoch ident.Epoch, t storage.Tail) []byte {
	class := [...]int{0, 0, 0, 1, 1, 2}[rng.IntN(6)]
	of := templates()[class]
	b := slices.Clone(of[rng.IntN(len(of))])
	batch.Stamp{
		Epoch: epoch, Base: t.Base, UserBefore: t.UserBefore, Chain: t.Chain,
		AppendTime: t.LastTime + ident.Timestamp(rng.IntN(3)),
	}.Apply(b)
	return b
}
