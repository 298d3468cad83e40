package coordinator

import (
	"bytes"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// sweeper deletes what the state stores hold for deleted topics.
type sweeper struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	relays   *txn.Relays
	queues   *queues.Service
	services map[directory.Kind]service
	// sweepKafka removes what the Kafka groups no longer need.
	sweepKafka func() error
	// sweeping holds a token while a goroutine runs sweep. It guards swept.
	sweeping chan struct{}
	// swept is how many topics had been deleted at the last complete sweep.
	swept uint64
}

// SweepDeleted deletes everything that the state stores hold for deleted topics, and the scheduled copies of trimmed
// records. Only the leader of the directory does that; the result is false on other brokers. It covers the deletions
// in the local catalog.
func (c *Coordinator) SweepDeleted(ctx context.Context) (swept bool, err error) {
	return c.sweeper.sweepAll(ctx)
}

// sweepAll is more thorough than sweep, which finds the data of a deleted topic through the states of its queues. That
// misses a copy which a queue wrote while it was being deleted, and the state that a move left in another store. sweepAll
// finds them by their keys, which all contain the topic's ID.
func (s *sweeper) sweepAll(ctx context.Context) (swept bool, err error) {
	if !s.b.KnowsStateStore(statestore.Readers) {
		return true, nil
	}
	main, err := s.dir.Main(ctx)
	if err != nil || !main.Home(nil).IsZero() {
		return false, err
	}
	if err := s.sweepExclusively(ctx); err != nil {
		return false, err
	}
	for _, name := range slices.Concat(statestore.RecordStores(), statestore.StateTopics()[1:]) {
		if !s.b.KnowsStateStore(name) {
			continue
		}
		if err := s.sweepStore(ctx, name); err != nil {
			return false, err
		}
	}
	err = s.dir.ScanStates(ctx, []byte{byte(directory.Queue)}, func(key, state []byte) error { return s.queues.Erase(ctx, key, state) })
	return err == nil, err
}

// sweepExclusively runs sweep once no other goroutine does.
func (s *sweeper) sweepExclusively(ctx context.Context) error {
	select {
	case s.sweeping <- struct{}{}:
	case <-ctx.Done():
		return coord.Canceled(ctx)
	}
	defer func() { <-s.sweeping }()
	return s.sweep()
}

// sweep removes the groups, queues and message IDs of deleted topics, if this broker leads the directory. It does
// nothing unless a topic has been deleted since the last sweep.
func (s *sweeper) sweep() error {
	deletions := s.b.Deletions()
	if deletions == s.swept || !s.b.HasStateStore(statestore.Readers) {
		return nil
	}
	store, err := s.dir.Main(s.env.Ctx)
	if err != nil || !store.Home(nil).IsZero() {
		return err
	}
	for _, k := range directory.Kinds() {
		err := s.dir.Scan(s.env.Ctx, []byte{byte(k)}, func(key []byte, entry ownership.Stored) error {
			if gone, err := s.dir.TopicIsGone(key); !gone {
				return err
			}
			return s.services[k].Remove(s.env.Ctx, key, entry.State)
		})
		if err != nil {
			return err
		}
	}
	if err := s.relays.SweepMarks(store); err != nil {
		return err
	}
	if err := s.sweepKafka(); err != nil {
		return err
	}
	s.swept = deletions
	return nil
}

// expireKafkaGroups removes the expired offsets and groups of Kafka clients, if this broker leads the directory.
func (s *sweeper) expireKafkaGroups() error {
	if !s.b.KnowsStateStore(statestore.Readers) {
		return nil
	}
	store, err := s.dir.Main(s.env.Ctx)
	if err != nil || !store.Home(nil).IsZero() {
		return err
	}
	return s.sweepKafka()
}

// sweepStore deletes the keys of deleted topics from a store, and those of trimmed records from the schedule. It skips
// the other keys of a topic without reading them.
func (s *sweeper) sweepStore(ctx context.Context, name string) error {
	store, err := s.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(ctx, nil, after)
		if err != nil {
			return err
		}
		var gone [][]byte
		for len(keys) > 0 {
			prefix := topicPrefixOf(name, keys[0])
			if prefix == nil {
				keys = keys[1:]
				continue
			}
			n := 1
			for n < len(keys) && bytes.HasPrefix(keys[n], prefix) {
				n++
			}
			obsolete, err := s.obsoleteFilter(name, prefix)
			if err != nil {
				return err
			}
			if obsolete == nil && n == len(keys) && next != nil {
				next = append(slices.Clip(prefix), 0xff) // after every name, which is UTF-8
			}
			for _, key := range keys[:n] {
				if obsolete != nil && obsolete(key) {
					gone = append(gone, key)
				}
			}
			keys = keys[n:]
		}
		if len(gone) > 0 {
			err = store.Delete(ctx, gone...)
		}
		if after = next; err != nil || next == nil {
			return err
		}
	}
}

// obsoleteFilter returns a function that reports whether a key with a prefix from topicPrefixOf must be deleted, or nil
// if no such key must.
func (s *sweeper) obsoleteFilter(store string, prefix []byte) (func(key []byte) bool, error) {
	stateKey := prefix[len(prefix)-directory.PrefixSize:]
	if gone, err := s.dir.TopicIsGone(stateKey); gone || err != nil {
		return func([]byte) bool { return true }, err
	}
	name, known := s.b.TopicName(ident.TopicID(stateKey[1:]))
	if store != statestore.Schedule || !known {
		return nil, nil
	}
	trimmed := s.b.TrimFilter(name)
	if trimmed == nil {
		return nil, nil
	}
	return func(key []byte) bool {
		p, ok := queues.PlaceOfCopy(key[len(prefix):])
		return ok && trimmed(p)
	}, nil
}

// topicPrefixOf returns the part of a key of the named store that ends with a topic's ID, or nil if the key does not
// belong to a group or queue. See package statestore for the layouts.
func topicPrefixOf(store string, key []byte) []byte {
	rest := key
	if slices.Contains(statestore.RecordStores(), store) {
		if rest = bytes.TrimPrefix(rest, statestore.OverflowKey(nil)); len(rest) > 0 {
			rest = rest[1:] // the length of the queue's name
		}
	} else {
		rest = bytes.TrimPrefix(bytes.TrimPrefix(rest, statestore.BasePrefix(nil)), statestore.HostedKey(nil))
	}
	if !directory.IsKey(rest) {
		return nil
	}
	return key[:len(key)-len(rest)+directory.PrefixSize]
}
