package cache_test

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This example creates a key with a conditional put and reads it until it expires.
func ExampleState() {
	const second = ident.Timestamp(1_000_000)
	key, now := []byte("session"), 100*second
	s := cache.New(1, keyspace.Full())
	if err := s.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
		panic(err)
	}

	fmt.Println("may be created:", s.Evaluate(key, cache.Condition{Absent: true}, now).Holds)
	b := batch.NewBuilder(batch.Options{})
	if err := b.Add(&batch.Record{Key: key, Value: []byte("ada"), Expiry: now + 30*second}); err != nil {
		panic(err)
	}
	stored := b.Finish()
	batch.Stamp{Epoch: 1, AppendTime: now}.Apply(stored)
	var r batch.Reader
	if err := r.Reset(stored); err != nil {
		panic(err)
	}
	if err := s.Append(&r); err != nil {
		panic(err)
	}

	fmt.Println("may be created again:", s.Evaluate(key, cache.Condition{Absent: true}, now).Holds)
	fmt.Println("found before the commit:", s.Get(key, now).Found)
	s.Commit(1, nil)
	a := s.Get(key, now)
	fmt.Println("found:", a.Found, "at offset", a.Item.Place.Offset)
	fmt.Println("needs a tick after 30 s:", s.Get(key, now+30*second).Tick)
	// Output:
	// may be created: true
	// may be created again: false
	// found before the commit: false
	// found: true at offset 0
	// needs a tick after 30 s: true
}
