package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

var errDeleted = status.New(status.Unavailable, "the group or queue was deleted while the request was in progress")

func (h *ownedState) delete(ctx context.Context) error { return h.c.remove(ctx, h.key, 0) }

func (q *queue) delete(ctx context.Context) error {
	if q.state.IsSharded() {
		return q.deleteParts(ctx)
	}
	return q.ownedState.delete(ctx)
}

// remove closes the session of a group or queue, if there is one, and erases its stored data.
func (c *Coordinator) remove(ctx context.Context, key []byte, parts int) error {
	c.closeDeleted(key)
	err := c.erase(ctx, key, parts)
	if err == nil && kind(key[0]) == groupKind {
		// A member's heartbeat may have loaded the group again before its state was erased. That session would
		// keep serving the deleted group until its next write.
		c.closeDeleted(key)
	}
	return err
}

// closeDeleted closes the session of a group or queue that is being deleted, if there is one.
func (c *Coordinator) closeDeleted(key []byte) {
	c.mu.Lock()
	d := c.sessions[sessionID{key: string(key)}]
	c.mu.Unlock()
	if d != nil {
		h := d.base()
		h.mu.Lock()
		h.closeSession(errDeleted)
		h.mu.Unlock()
	}
}

// erase deletes the stored data of a group or queue: its dead letters, its delayed records and the states of
// its shards. The first shard's state is deleted last, because the other data is found through it.
func (c *Coordinator) erase(ctx context.Context, key []byte, parts int) error {
	if kind(key[0]) == queueKind {
		for _, name := range []string{deadTopic, scheduleTopic} {
			for _, prefix := range [][]byte{overflowKey(queuePrefix(key)), queuePrefix(key)} {
				if err := c.clear(ctx, name, prefix); err != nil {
					return err
				}
			}
		}
	}
	for number := parts - 1; number > 0; number-- {
		store, err := c.partStore(ctx, number)
		if err != nil {
			return err
		}
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
		if c.b.Level().Has(feature.SpreadReaders) {
			c.removeBasesOf(ctx, number, key)
		}
	}
	return c.deleteState(ctx, key, func() {
		if parts == 0 {
			c.closeDeleted(key) // a concurrent request has loaded the state again
		}
	})
}

// clear deletes all keys with the given prefix from the named state store.
func (c *Coordinator) clear(ctx context.Context, name string, prefix []byte) error {
	store, err := c.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	list := pageIterator{store: store, prefix: prefix}
	for more := true; more; {
		var items []kv.KeyValue
		if items, more, err = list.next(ctx, maxPageKeys); err != nil {
			return err
		}
		if len(items) == 0 {
			continue
		}
		gone := make([][]byte, len(items))
		for i := range items {
			gone[i] = items[i].Key
		}
		if err := store.Delete(ctx, gone...); err != nil {
			return err
		}
	}
	return nil
}

// sweep removes the groups, queues and message IDs of deleted topics, if this broker leads the directory. It does
// nothing unless a topic has been deleted since the last sweep.
func (c *Coordinator) sweep() error {
	deletions := c.b.Deletions()
	if deletions == c.swept || !c.b.HasStateStore(stateTopic) {
		return nil
	}
	store, err := c.mainStore(c.ctx)
	if err != nil || !store.Home(nil).IsZero() {
		return err
	}
	for _, k := range []kind{groupKind, queueKind} {
		err := c.scanDirectory(c.ctx, []byte{byte(k)}, func(key []byte, entry storedValue) error {
			if gone, err := c.topicIsGone(key); !gone {
				return err
			}
			parts := 0
			if k == queueKind {
				parts = rq.LayoutOf(entry.State).Of
			}
			return c.remove(c.ctx, key, parts)
		})
		if err != nil {
			return err
		}
	}
	if err := c.sweepMarks(store); err != nil {
		return err
	}
	c.swept = deletions
	return nil
}

// topicIsGone reports whether the topic of a stored key was deleted, even if the catalog has dropped its tombstone.
func (c *Coordinator) topicIsGone(key []byte) (bool, error) {
	id := ident.TopicID(key[1:])
	if c.b.Deleted(id) {
		return true, nil
	}
	if _, exists := c.b.TopicName(id); exists {
		return false, nil
	}
	if err := c.b.SyncCatalog(c.ctx); err != nil { // the topic may be new
		return false, err
	}
	_, exists := c.b.TopicName(id)
	return !exists, nil
}
