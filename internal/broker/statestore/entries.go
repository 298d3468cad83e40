package statestore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// The first byte of the keys that transactions store. FORMAT.md in package outbox describes an entry's value.
const (
	// EntryKind starts the key of an outbox entry, which stores an unfinished transaction.
	EntryKind = 'x'
	// MessageKind starts the key that records the outcome of a transaction with a message ID, to deduplicate retries.
	MessageKind = 'i'
)

// EntryPrefix returns the common key prefix of the outbox entries of a group or queue, given its state key.
func EntryPrefix(reader []byte) []byte { return append([]byte{EntryKind}, QueuePrefix(reader)...) }

// FenceKey is the key whose version identifies a store's current transaction relay. Every write of an outbox entry is
// conditional on that version, which fences earlier relays. Like all keys of a state store, it is long enough for code
// that expects a kind byte and a topic ID.
const FenceKey = "X fence of the relay"

// BatchWriter is the part of Keys that transactions need; see kv.InternalCache.
type BatchWriter interface {
	ID() ident.TopicID
	ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome))
}

// ID returns the ID of the store's topic.
func (s *Store) ID() ident.TopicID { return s.keys.ID() }

// WriteInOrder executes operations, which may form atomic groups, and returns the outcome of each. It tries only once.
func (s *Store) WriteInOrder(ops []leader.KeyWrite) []leader.KeyOutcome {
	done := make(chan []leader.KeyOutcome, 1)
	s.keys.ChangeInOrder(ops, func(outcomes []leader.KeyOutcome) { done <- outcomes })
	return <-done
}

// HasEntries reports whether any key has the prefix.
func (s *Store) HasEntries(ctx context.Context, prefix []byte) (bool, error) {
	for q := (kv.KeyScan{Prefix: prefix, Limit: 1, KeysOnly: true}); ; {
		page, err := s.keys.Page(ctx, q)
		if q.After = page.Next; err != nil || len(page.Items) > 0 || q.After == nil {
			return len(page.Items) > 0, err
		}
	}
}

// Entries returns the outbox entries whose keys have the prefix, in the order in which they were written.
func (s *Store) Entries(ctx context.Context, prefix []byte) (list []outbox.Stored, err error) {
	for q := (kv.KeyScan{Prefix: prefix}); ; {
		page, err := s.keys.Page(ctx, q)
		if err != nil {
			return nil, err
		}
		for i := range page.Items {
			v := &page.Items[i]
			entry, badEntry := outbox.DecodeEntry(v.Value)
			version, badVersion := keyindex.ParseVersion(v.Version)
			if err := cmp.Or(badEntry, badVersion); err != nil {
				return nil, status.New(status.DataCorrupt, "cannot read stored transaction %x: %w", v.Key, err)
			}
			list = append(list, outbox.Stored{Key: string(v.Key), Version: version, Entry: entry})
		}
		if q.After = page.Next; q.After == nil {
			slices.SortFunc(list, func(a, b outbox.Stored) int { return a.Version.Compare(b.Version) })
			return list, nil
		}
	}
}

// A Mark is an expiring key whose presence records the outcome of a transaction.
type Mark struct {
	Key []byte
	TTL time.Duration
	// Topics lists the topics that a committed transaction wrote to, except the one in Key.
	Topics []ident.TopicID
}

func (m *Mark) value() []byte {
	b := []byte{MessageKind}
	for _, id := range m.Topics {
		b = append(b, id[:]...)
	}
	return b
}

// MarkTopics returns Mark.Topics, given the value of a mark.
func MarkTopics(value []byte) (topics []ident.TopicID) {
	const size = len(ident.TopicID{})
	for at := 1; at+size <= len(value); at += size {
		topics = append(topics, ident.TopicID(value[at:]))
	}
	return topics
}

// WriteMarks stores marks unconditionally. It tries only once, and after an error any subset may be stored.
func (s *Store) WriteMarks(marks []Mark) error {
	writes := make([]leader.KeyWrite, len(marks))
	for i, m := range marks {
		writes[i] = leader.KeyWrite{Key: m.Key, Value: m.value(), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(m.TTL)}}
	}
	_, errs := s.writeEach(writes)
	return cmp.Or(errs...)
}
