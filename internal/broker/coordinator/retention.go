package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// retentionHolds returns the cursors of a topic's groups and queues, and the locations of the queues'
// unacknowledged records, so that retention can keep the data that they need. It uses the stored states, which
// may hold back more than is necessary.
func (c *Coordinator) retentionHolds(ctx context.Context, topic ident.TopicID) (behind []cursors.Cursor, open []keyindex.Place, err error) {
	err = c.scanStates(ctx, prefixOf(groupKind, topic), func(key, state []byte) error {
		g, err := c.inspectGroup(key, state)
		if err == nil {
			behind = append(behind, g.Cursor())
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	err = c.scanStates(ctx, prefixOf(queueKind, topic), func(key, state []byte) error {
		parts, err := c.storedParts(ctx, key, state)
		for _, q := range parts {
			behind, open = append(behind, q.Cursor()), append(open, q.LogLocations()...)
		}
		return err
	})
	return behind, open, err
}

// scanStates calls f with the key and the stored state of each group or queue whose key has the given prefix.
func (c *Coordinator) scanStates(ctx context.Context, prefix []byte, f func(key, state []byte) error) error {
	return c.scanDirectory(ctx, prefix, func(key []byte, entry storedValue) error {
		l, err := c.follow(ctx, key, entry)
		if err != nil || l.state() == nil {
			return err
		}
		return f(key, l.state())
	})
}

// scanDirectory calls f with the directory entry of each group or queue whose key has the given prefix. The prefix
// must not be empty, because the store has other keys too.
func (c *Coordinator) scanDirectory(ctx context.Context, prefix []byte, f func(key []byte, entry storedValue) error) error {
	store, err := c.mainStore(ctx)
	if err != nil {
		return err
	}
	return scanStore(ctx, store, prefix, func(v *kv.KeyValue) error {
		entry, err := resolveValue(ctx, store, v.Key, *v)
		if err != nil || !entry.found() {
			return err
		}
		return f(v.Key, entry)
	})
}
