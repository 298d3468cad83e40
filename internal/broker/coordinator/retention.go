package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/cursors"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// retentionHolds returns the cursors of a topic's groups and queues, and the locations of the queues'
// unacknowledged records, so that retention can keep the data that they need. It uses the stored states, which
// may hold back more than is necessary.
func (c *Coordinator) retentionHolds(ctx context.Context, topic ident.TopicID) (behind []cursors.Cursor, open []keyindex.Place, err error) {
	err = c.eachState(ctx, groupKind, topic, func(state []byte) error {
		g, err := rg.Load(state, 0)
		if err == nil {
			behind = append(behind, g.Cursor())
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	err = c.scanStates(ctx, prefixOf(queueKind, topic), func(key, value []byte) error {
		parts, err := c.storedParts(ctx, key, stateOf(value))
		for _, q := range parts {
			behind, open = append(behind, q.Cursor()), append(open, q.LogLocations()...)
		}
		return err
	})
	return behind, open, err
}

// eachState calls f with the stored state of each group or each queue of a topic.
func (c *Coordinator) eachState(ctx context.Context, k kind, topic ident.TopicID, f func(state []byte) error) error {
	return c.scanStates(ctx, prefixOf(k, topic), func(_, value []byte) error {
		return f(stateOf(value))
	})
}

// scanStates calls f for each key with the given prefix in the state store.
func (c *Coordinator) scanStates(ctx context.Context, prefix []byte, f func(key, value []byte) error) error {
	store, err := c.mainStore(ctx)
	if err != nil {
		return err
	}
	list := pageIterator{store: store, prefix: prefix}
	for more := true; more; {
		var items []kv.KeyValue
		if items, more, err = list.next(ctx, maxPageKeys); err != nil {
			return err
		}
		for i := range items {
			if err := f(items[i].Key, items[i].Value); err != nil {
				return err
			}
		}
	}
	return nil
}
