// Package directory finds the stored state of a group or queue among the state stores.
//
// State store 0 is the directory: it has a key for every group and queue. The key holds either the state itself or
// a pointer to the store that hosts the state (decision 054). Listing and counting therefore scan one store.
//
// Any broker may call this package, because every write is conditional on a version. It does not decode states.
package directory

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// Broker opens the state stores, and knows which topics exist.
type Broker interface {
	StateStore(ctx context.Context, name string) (*statestore.Store, error)
	KnowsStateStore(name string) bool
	TopicName(id ident.TopicID) (name string, ok bool)
	Deleted(topic ident.TopicID) bool
	SyncCatalog(ctx context.Context) error
}

// Directory is one broker's access to the state stores. It is safe for concurrent use.
type Directory struct {
	env *coord.Env
	b   Broker
	// stores caches the opened state stores, indexed by their numbers.
	stores [statestore.MaxStores]atomic.Pointer[statestore.Store]

	mu sync.Mutex
	// hints caches, by state key, which state store holds each recently requested group or queue.
	hints map[string]*storeHint
}

// New returns a Directory that opens each store when it is first used.
func New(env *coord.Env, b Broker) *Directory {
	return &Directory{env: env, b: b, hints: map[string]*storeHint{}}
}

// Store returns the state store with the given number, and creates it if necessary. It returns the same pointer
// each time.
func (d *Directory) Store(ctx context.Context, number int) (*statestore.Store, error) {
	if l := d.stores[number].Load(); l != nil {
		return l, nil
	}
	l, err := d.b.StateStore(ctx, statestore.StateTopics()[number])
	if err != nil {
		return nil, err
	}
	d.stores[number].CompareAndSwap(nil, l)
	return d.stores[number].Load(), nil
}

// Main returns the directory, which is state store 0.
func (d *Directory) Main(ctx context.Context) (*statestore.Store, error) {
	return d.Store(ctx, 0)
}

// Opened returns the state store with the given number, or nil if Store has not returned it yet. It does not block.
func (d *Directory) Opened(number int) *statestore.Store { return d.stores[number].Load() }

// parseStored decodes a value without resolving a difference; see resolveValue.
func parseStored(v *kv.KeyValue) (ownership.Stored, error) {
	if !v.Found {
		return ownership.Stored{}, nil
	}
	value, err := ownership.ParseValue(v.Value)
	return ownership.Stored{Value: value, Version: v.Version, Written: v.Written}, err
}

// RandomSerial returns a random number for a stored value, which leaves room to count upwards.
func RandomSerial() uint64 {
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // never fails
	return binary.LittleEndian.Uint64(drawn[:]) >> 1
}

// Read reads a key of the state store with the given number.
func (d *Directory) Read(ctx context.Context, number int, key []byte) (ownership.Stored, error) {
	store, err := d.Store(ctx, number)
	if err != nil {
		return ownership.Stored{}, err
	}
	v, err := store.Get(ctx, key)
	if err != nil {
		return ownership.Stored{}, err
	}
	return resolveValue(ctx, store, key, v)
}

// ReadResident returns the state under a key of the given store, or nil if there is none or the key holds a pointer. The
// shards of a queue are always resident, the first one in the directory.
func (d *Directory) ReadResident(ctx context.Context, key []byte, number int) ([]byte, error) {
	v, err := d.Read(ctx, number, key)
	if v.Role != ownership.Resident {
		return nil, err
	}
	return v.State, err
}

// ScanStates calls f with the key and the stored state of each group or queue whose key has the given prefix.
func (d *Directory) ScanStates(ctx context.Context, prefix []byte, f func(key, state []byte) error) error {
	return d.Scan(ctx, prefix, func(key []byte, entry ownership.Stored) error {
		l, err := d.Follow(ctx, key, entry)
		if err != nil || l.State() == nil {
			return err
		}
		return f(key, l.State())
	})
}

// Scan calls f with the directory entry of each group or queue whose key has the given prefix. The prefix
// must not be empty, because the store has other keys too.
func (d *Directory) Scan(ctx context.Context, prefix []byte, f func(key []byte, entry ownership.Stored) error) error {
	store, err := d.Main(ctx)
	if err != nil {
		return err
	}
	return store.Each(ctx, prefix, func(v *kv.KeyValue) error {
		entry, err := resolveValue(ctx, store, v.Key, *v)
		if err != nil || !entry.Found() {
			return err
		}
		return f(v.Key, entry)
	})
}
