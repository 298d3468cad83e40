package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rg "github.com/quirelog/quire/internal/state/group"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// inspectQueue decodes the stored state of a queue or shard for a caller that does not coordinate it.
func (c *Coordinator) inspectQueue(key, stored []byte) (*rq.State, error) {
	s, _, err := rq.LoadOrRepair(stored, 0, 0)
	return s, c.explainCorrupt(key, err)
}

// inspectGroup decodes the stored state of a group for a caller that does not coordinate it.
func (c *Coordinator) inspectGroup(key, stored []byte) (*rg.State, error) {
	s, _, err := rg.LoadOrRepair(stored, 0)
	return s, c.explainCorrupt(key, err)
}

// explainCorrupt converts an error from decoding the state with the given key into one that names the way out.
func (c *Coordinator) explainCorrupt(key []byte, err error) error {
	if err == nil {
		return nil
	}
	noun, id := "queue", ident.TopicID(key[1:])
	if kind(key[0]) == groupKind {
		noun = "group"
	}
	topic, _ := c.b.TopicName(id)
	name := key[1+len(id):]
	return status.New(status.DataCorrupt, "%s %q of topic %q is beyond repair (%w): delete it with `quire %s delete %s %s`, "+
		"which keeps the topic's records, but loses the position and any dead letters", noun, name, topic, err, noun, topic, name)
}

// serveUnloaded handles a request for a group or queue that failed to load with the given error. A corrupt one can
// still be deleted.
func (c *Coordinator) serveUnloaded(ctx context.Context, s *requestTarget, m wire.Message, loadErr error) (wire.Message, error) {
	if _, deletes := m.(*quirev1.DeleteReaderRequest); !deletes || status.CodeOf(loadErr) != status.DataCorrupt {
		return nil, loadErr
	}
	parts := 0
	if s.kind == queueKind {
		stored, _ := c.storedPart(ctx, s.key, 0) // without it the other shards stay, and a new queue ignores them
		parts = rq.LayoutOf(stored).Of
	}
	err := c.remove(ctx, s.key, parts)
	if status.CodeOf(err) == status.DataCorrupt {
		err = c.deleteDirectoryEntry(ctx, s.key)
	}
	return &quirev1.DeleteReaderResponse{}, err
}

// deleteDirectoryEntry deletes a group or queue from the directory without decoding its value.
func (c *Coordinator) deleteDirectoryEntry(ctx context.Context, key []byte) error {
	directory, err := c.mainStore(ctx)
	if err != nil {
		return err
	}
	v, err := directory.Get(ctx, key)
	if err != nil || !v.Found {
		return err
	}
	return unavailable(directory.DeleteVersion(key, v.Version))
}
