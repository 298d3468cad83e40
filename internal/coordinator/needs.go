package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/lineage"
	rg "github.com/quirelog/quire/internal/reading/group"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// needs tells retention what the groups and queues of a topic have to read still, as they have
// written it down: they may need less by now.
func (c *Coordinator) needs(ctx context.Context, topic ident.TopicID) (behind []lineage.Cursor, open []keytable.Place, err error) {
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
	err = c.each(ctx, prefixOf(queueKind, topic), func(key, value []byte) error {
		parts, err := c.storedParts(ctx, key, stateOf(value))
		for _, q := range parts {
			behind, open = append(behind, q.Cursor()), append(open, q.Logged()...)
		}
		return err
	})
	return behind, open, err
}

// eachState calls f for the state of each group, or queue, of a topic, as it is written down.
func (c *Coordinator) eachState(ctx context.Context, k kind, topic ident.TopicID, f func(state []byte) error) error {
	return c.each(ctx, prefixOf(k, topic), func(_, value []byte) error {
		return f(stateOf(value))
	})
}

// each calls f for all keys with a prefix, beside which the states of groups and queues are.
func (c *Coordinator) each(ctx context.Context, prefix []byte, f func(key, value []byte) error) error {
	ledger, err := c.stateLedger(ctx)
	if err != nil {
		return err
	}
	list := pages{ledger: ledger, prefix: prefix}
	for more := true; more; {
		var items []keys.KeyValue
		if items, more, err = list.next(ctx, mostKeys); err != nil {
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
