package statestore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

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

// Stores holds state stores by name. A store that does not exist yet is left out, and one that cannot be opened is nil.
type Stores map[string]*Store

// Meter measures how much the groups and queues of each topic keep in the state stores. It remembers the last
// measurement, and uses it in place of a store that does not respond. The zero value is ready, and safe for concurrent
// use.
type Meter struct {
	mu sync.Mutex
	// last has an entry for each topic that had data in a store when it was last measured.
	last map[ident.TopicID]topicUsage
	// lastKafka has the size of the Kafka groups of each tenant that had any.
	lastKafka map[string]uint64
}

// topicUsage is one measurement of a topic. It does not change once it is in Meter.last.
type topicUsage struct {
	// bytes is the size in each store, by name. Stores that hold nothing of the topic are left out.
	bytes map[string]uint64
	// groups and queues are true if the topic has any.
	groups, queues bool
	// recordPrefixes holds the prefixes of the dead letters and delayed records, by their first byte. That byte is the
	// length of the queue's name, so each distinct length needs one scan.
	recordPrefixes map[byte][]byte
}

// measureConcurrency is the number of topics that are measured at once.
const measureConcurrency = 16

// Measure returns the size of the states, dead letters and delayed records of the topics' groups and queues, and of the
// marks that remember the message IDs of their transactions.
//
// A store that fails is not asked again during the call. It counts with its last known sizes, or as empty if it was
// never measured. The error lists such stores; the sum is valid in any case.
func (m *Meter) Measure(ctx context.Context, stores Stores, topics []ident.TopicID) (uint64, error) {
	run := &measurement{stores: stores, failed: map[string]error{}}
	var sum atomic.Uint64
	var measuring errgroup.Group
	measuring.SetLimit(measureConcurrency)
	for _, topic := range topics {
		measuring.Go(func() error {
			m.mu.Lock()
			last := m.last[topic]
			m.mu.Unlock()
			now := run.measure(ctx, topic, last)
			for _, n := range now.bytes {
				sum.Add(n)
			}
			m.remember(topic, now)
			return nil
		})
	}
	_ = measuring.Wait() // the goroutines always return nil
	return sum.Load(), errors.Join(slices.Collect(maps.Values(run.failed))...)
}

func (m *Meter) remember(topic ident.TopicID, u topicUsage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(u.bytes) == 0 {
		delete(m.last, topic)
		return
	}
	if m.last == nil {
		m.last = map[ident.TopicID]topicUsage{}
	}
	m.last[topic] = u
}

// Forget drops the measurements of the topics for which gone returns true.
func (m *Meter) Forget(gone func(ident.TopicID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.last, func(topic ident.TopicID, _ topicUsage) bool { return gone(topic) })
}

// measurement is the state of one call to Meter.Measure.
type measurement struct {
	stores Stores
	mu     sync.Mutex
	failed map[string]error
}

// measure returns the usage of one topic. last is its previous usage.
func (r *measurement) measure(ctx context.Context, topic ident.TopicID, last topicUsage) topicUsage {
	now := topicUsage{bytes: map[string]uint64{}, recordPrefixes: map[byte][]byte{}}
	add := func(store string, prefixes [][]byte, visit func(key []byte)) bool {
		n, ok := r.sizeIn(ctx, store, prefixes, visit)
		if n += now.bytes[store]; !ok {
			n = last.bytes[store]
		}
		if n > 0 {
			now.bytes[store] = n
		}
		return ok
	}
	groups, queues := StatePrefix(GroupKind, topic), StatePrefix(QueueKind, topic)
	// The directory has a key for each group and queue, so it determines what to look for elsewhere.
	listed := add(Readers, [][]byte{groups, queues, StatePrefix(MessageKind, topic)}, func(key []byte) {
		switch key[0] {
		case GroupKind:
			now.groups = true
		case QueueKind:
			p := QueuePrefix(key)
			now.queues, now.recordPrefixes[p[0]] = true, p[:1+len(queues)]
		}
	})
	if !listed {
		now.groups, now.queues, now.recordPrefixes = last.groups, last.queues, last.recordPrefixes
	}
	var bases, hosted, records [][]byte
	if now.groups {
		bases, hosted = append(bases, BasePrefix(groups)), append(hosted, HostedKey(groups), BasePrefix(HostedKey(groups)))
	}
	if now.queues {
		bases, hosted = append(bases, BasePrefix(queues)), append(hosted, HostedKey(queues), BasePrefix(HostedKey(queues)))
		hosted = append(hosted, queues, BasePrefix(queues)) // shards
	}
	add(Readers, bases, nil)
	for _, store := range StateTopics()[1:] {
		add(store, hosted, nil)
	}
	for _, prefix := range now.recordPrefixes {
		records = append(records, prefix, OverflowKey(prefix))
	}
	for _, store := range RecordStores() {
		add(store, records, nil)
	}
	return now
}

var errNotOpen = errors.New("it cannot be opened")

// sizeIn returns the size of the keys with the given prefixes in one store, and passes each key to visit unless that is
// nil. It returns false if the store has failed, now or for another topic.
func (r *measurement) sizeIn(ctx context.Context, name string, prefixes [][]byte, visit func(key []byte)) (sum uint64, ok bool) {
	store, exists := r.stores[name]
	if !exists {
		return 0, true
	}
	for _, prefix := range prefixes {
		r.mu.Lock()
		err := r.failed[name]
		r.mu.Unlock()
		if err != nil {
			return 0, false
		}
		if err = errNotOpen; store != nil {
			err = store.eachKey(ctx, prefix, func(key []byte, size uint64) {
				if sum += size; visit != nil {
					visit(key)
				}
			})
		}
		if err != nil {
			r.mu.Lock()
			r.failed[name] = fmt.Errorf("state store %s: %w", name, err)
			r.mu.Unlock()
			return 0, false
		}
	}
	return sum, true
}
