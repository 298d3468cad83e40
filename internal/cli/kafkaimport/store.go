package kafkaimport

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/status"
)

// StateTopic is the cache that holds the checkpoints of all imports, under the IDs of their destinations.
const StateTopic = "kafka-imports"

// store keeps the checkpoint of one destination, and its marks. A mark is an earlier checkpoint, from which the search for a
// group's position can start.
//
// Each run saves the checkpoint as it starts, and every save is conditional, so the newest run stops the others.
type store struct {
	cache *client.Cache
	key   string
	// version is the version of the checkpoint that this run last loaded or saved. It is empty if there was none.
	version string
}

func openStore(ctx context.Context, c *client.Client, topicID string) (*store, error) {
	_, err := c.Admin().DescribeTopic(ctx, StateTopic)
	if status.CodeOf(err) == status.TopicNotFound {
		_, err = c.Admin().CreateTopic(ctx, StateTopic, client.TopicConfig{Type: client.TopicCache})
	}
	if err != nil && status.CodeOf(err) != status.TopicExists {
		return nil, fmt.Errorf("open the cache %s, which keeps the progress of imports: %w", StateTopic, err)
	}
	return &store{cache: c.Cache(StateTopic), key: topicID}, nil
}

// load returns the checkpoint, or nil if there is none.
func (s *store) load(ctx context.Context) (c *checkpoint, err error) {
	c, s.version, err = s.get(ctx, s.key)
	return c, err
}

func (s *store) get(ctx context.Context, key string) (*checkpoint, string, error) {
	item, found, err := s.cache.Get(ctx, []byte(key))
	if err != nil || !found {
		return nil, "", err
	}
	c := new(checkpoint)
	if err := json.Unmarshal(item.Value, c); err != nil || c.Version != renumberedVersion && !c.keepsOffsets() {
		return nil, "", status.New(status.NotSupported, "key %s of %s is not a checkpoint that this version of quire can read", key, StateTopic)
	}
	return c, item.Version, nil
}

var errTakenOver = sentinel.New(status.ProducerFenced, "another run of the import has taken over")

// confirm returns an error if another run has started.
func (s *store) confirm(ctx context.Context) error {
	item, _, err := s.cache.Get(ctx, []byte(s.key))
	if err == nil && item.Version != s.version {
		return errTakenOver
	}
	return err
}

func (s *store) save(ctx context.Context, c *checkpoint) error {
	condition := client.IfAbsent()
	if s.version != "" {
		condition = client.IfVersion(s.version)
	}
	version, err := s.put(ctx, s.key, c, condition)
	if status.CodeOf(err) == status.ConditionFailed {
		return errTakenOver
	}
	if err == nil {
		s.version = version
	}
	return err
}

func (s *store) put(ctx context.Context, key string, c *checkpoint, opts ...client.WriteOption) (version string, err error) {
	value, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	return s.cache.Put(ctx, []byte(key), value, opts...)
}

func (s *store) markKey(i int) string { return fmt.Sprintf("%s/%d", s.key, i) }

// addMark stores c as the next mark, and counts it in c.
func (s *store) addMark(ctx context.Context, c *checkpoint) error {
	_, err := s.put(ctx, s.markKey(c.Marks), c)
	if err == nil {
		c.Marks++
	}
	return err
}

// mark returns the i-th mark.
func (s *store) mark(ctx context.Context, i int) (*checkpoint, error) {
	c, _, err := s.get(ctx, s.markKey(i))
	if err == nil && c == nil {
		err = status.New(status.KeyNotFound, "key %s has been deleted from %s", s.markKey(i), StateTopic)
	}
	return c, err
}

// lastPassed returns the latest of c and its marks that a group has passed. The first mark is that of the empty topic, which
// every group has passed.
func (s *store) lastPassed(ctx context.Context, c *checkpoint, group commits) (*checkpoint, error) {
	for i := c.Marks - 1; !group.passed(c); i-- {
		var err error
		if c, err = s.mark(ctx, i); err != nil {
			return nil, err
		}
	}
	return c, nil
}
