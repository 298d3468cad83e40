package statestore

import (
	"bytes"
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
)

// eachKey calls f with each key that has the prefix, and the approximate size of its record. It avoids reading values.
func (s *Store) eachKey(ctx context.Context, prefix []byte, f func(key []byte, size uint64)) error {
	for q := (kv.KeyScan{Prefix: prefix, KeysOnly: true}); ; {
		page, err := s.keys.Page(ctx, q)
		if err != nil {
			return err
		}
		for i := range page.Items {
			v := &page.Items[i]
			f(v.Key, uint64(max(int(v.Size), len(v.Key)+len(v.Value)))) // an older leader returns the value instead
		}
		if q.After = page.Next; q.After == nil {
			return nil
		}
	}
}

// Count returns the number of keys that have the prefix.
func (s *Store) Count(ctx context.Context, prefix []byte) (n int, err error) {
	err = s.eachKey(ctx, prefix, func([]byte, uint64) { n++ })
	return n, err
}

// Stores holds state stores by name. A store that does not exist yet is left out.
type Stores map[string]*Store

// TopicBytes returns the size of the states, dead letters and scheduled records of a topic's groups and queues. After
// an error it returns the bytes counted so far.
func (all Stores) TopicBytes(ctx context.Context, topic ident.TopicID) (sum uint64, err error) {
	// The keys of a queue's dead letters and delayed records start with the length of the queue's name, so each
	// distinct length needs one scan.
	recordPrefixes := map[byte][]byte{}
	add := func(store string, prefix []byte) {
		if all[store] == nil || err != nil {
			return
		}
		err = all[store].eachKey(ctx, prefix, func(key []byte, size uint64) {
			if sum += size; store == Readers && key[0] == QueueKind {
				p := QueuePrefix(key)
				recordPrefixes[p[0]] = bytes.Clone(p[:1+len(prefix)])
			}
		})
	}
	for _, kind := range []byte{GroupKind, QueueKind} {
		prefix, before := StatePrefix(kind, topic), sum
		if add(Readers, prefix); sum == before {
			continue // the directory has a key for each group and queue
		}
		add(Readers, BasePrefix(prefix))
		for _, store := range StateTopics()[1:] {
			add(store, HostedKey(prefix))
			add(store, BasePrefix(HostedKey(prefix)))
			if kind == QueueKind { // shards
				add(store, prefix)
				add(store, BasePrefix(prefix))
			}
		}
	}
	for _, prefix := range recordPrefixes {
		for _, store := range []string{Dead, Schedule} {
			add(store, prefix)
			add(store, OverflowKey(prefix))
		}
	}
	return sum, err
}
