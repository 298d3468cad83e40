package coordinator

import (
	"bytes"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// sweep finds the data of a deleted topic through the states of its queues. That misses a copy which a queue wrote while
// it was being deleted, and the state that a move left in another store. This file finds them by their keys, which all
// contain the topic's ID.

// SweepDeleted deletes everything that the state stores hold for deleted topics, and the scheduled copies of trimmed
// records. Only the leader of the directory does that; the result is false on other brokers. It covers the deletions
// in the local catalog.
func (c *Coordinator) SweepDeleted(ctx context.Context) (swept bool, err error) {
	if !c.b.KnowsStateStore(statestore.Readers) {
		return true, nil
	}
	main, err := c.dir.Main(ctx)
	if err != nil || !main.Home(nil).IsZero() {
		return false, err
	}
	if err := c.sweepExclusively(ctx); err != nil {
		return false, err
	}
	for _, name := range slices.Concat([]string{statestore.Dead, statestore.Schedule}, statestore.StateTopics()[1:]) {
		if !c.b.KnowsStateStore(name) {
			continue
		}
		if err := c.sweepStore(ctx, name); err != nil {
			return false, err
		}
	}
	return true, nil
}

// sweepExclusively runs sweep once no other goroutine does.
func (c *Coordinator) sweepExclusively(ctx context.Context) error {
	select {
	case c.sweeping <- struct{}{}:
	case <-ctx.Done():
		return coord.Canceled(ctx)
	}
	defer func() { <-c.sweeping }()
	return c.sweep()
}

// sweepStore deletes the keys of deleted topics from a store, and those of trimmed records from the schedule. It skips
// the other keys of a topic without reading them.
func (c *Coordinator) sweepStore(ctx context.Context, name string) error {
	store, err := c.b.StateStore(ctx, name)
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
			obsolete, err := c.obsoleteFilter(name, prefix)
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
func (c *Coordinator) obsoleteFilter(store string, prefix []byte) (func(key []byte) bool, error) {
	stateKey := prefix[len(prefix)-1-len(ident.TopicID{}):]
	if gone, err := c.dir.TopicIsGone(stateKey); gone || err != nil {
		return func([]byte) bool { return true }, err
	}
	name, known := c.b.TopicName(ident.TopicID(stateKey[1:]))
	if store != statestore.Schedule || !known {
		return nil, nil
	}
	trimmed := c.b.TrimFilter(name)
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
	if store == statestore.Dead || store == statestore.Schedule {
		if rest = bytes.TrimPrefix(rest, statestore.OverflowKey(nil)); len(rest) > 0 {
			rest = rest[1:] // the length of the queue's name
		}
	} else {
		rest = bytes.TrimPrefix(bytes.TrimPrefix(rest, statestore.BasePrefix(nil)), statestore.HostedKey(nil))
	}
	const size = 1 + len(ident.TopicID{})
	if len(rest) <= size || directory.Kind(rest[0]) != directory.Group && directory.Kind(rest[0]) != directory.Queue {
		return nil
	}
	return key[:len(key)-len(rest)+size]
}

// sweep removes the groups, queues and message IDs of deleted topics, if this broker leads the directory. It does
// nothing unless a topic has been deleted since the last sweep.
func (c *Coordinator) sweep() error {
	deletions := c.b.Deletions()
	if deletions == c.swept || !c.b.HasStateStore(statestore.Readers) {
		return nil
	}
	store, err := c.dir.Main(c.env.Ctx)
	if err != nil || !store.Home(nil).IsZero() {
		return err
	}
	for _, k := range []directory.Kind{directory.Group, directory.Queue} {
		err := c.dir.Scan(c.env.Ctx, []byte{byte(k)}, func(key []byte, entry ownership.Stored) error {
			if gone, err := c.dir.TopicIsGone(key); !gone {
				return err
			}
			return c.services[k].Remove(c.env.Ctx, key, entry.State)
		})
		if err != nil {
			return err
		}
	}
	if err := c.relays.SweepMarks(store); err != nil {
		return err
	}
	c.swept = deletions
	return nil
}
