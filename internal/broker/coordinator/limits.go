package coordinator

import (
	"context"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/status"
)

const (
	// defaultMaxReaders is the default of Config.MaxReaders, and defaultMaxWaiting that of Config.MaxWaiting.
	defaultMaxReaders = queuesettings.MaxQueues
	defaultMaxWaiting = 20_000
	// The first freeReaders groups and queues of a topic, and the first freeMembers members of a group, are
	// exempt from the storage quota. A tenant that has used up its quota can therefore still start consumers.
	freeReaders, freeMembers = 100, 100
	// recountInterval is how long a topic's number of groups or queues is cached, because counting them
	// requires a key scan.
	recountInterval = time.Second
)

// readerCount estimates a topic's number of groups or of queues.
type readerCount struct {
	n       int
	counted time.Time
}

// admitReader returns an error if the topic may not have another group or queue. Only creation is limited, so a
// topic that already has more keeps working. Concurrent creations may exceed the limit slightly.
func (c *Coordinator) admitReader(ctx context.Context, s *requestTarget) error {
	prefix := prefixOf(s.kind, ident.TopicID(s.key[1:]))
	c.mu.Lock()
	count := c.readerCounts[string(prefix)]
	c.mu.Unlock()
	if time.Since(count.counted) > recountInterval || count.n >= c.cfg.MaxReaders {
		n, err := s.store.Count(ctx, prefix)
		if err != nil {
			return err
		}
		count = readerCount{n, time.Now()}
	}
	c.mu.Lock()
	if latest := c.readerCounts[string(prefix)]; latest.counted.Equal(count.counted) && latest.n < c.cfg.MaxReaders {
		count.n = max(count.n, latest.n) // another creation may have been admitted meanwhile
	}
	c.readerCounts[string(prefix)] = readerCount{count.n + 1, count.counted}
	c.mu.Unlock()
	switch noun := map[kind]string{groupKind: "group", queueKind: "queue"}[s.kind]; {
	case count.n >= c.cfg.MaxReaders:
		return status.New(status.LimitReached, "topic %q has reached the limit of %d %ss: delete unused ones with `quire %[3]s delete`",
			s.topic, c.cfg.MaxReaders, noun)
	case count.n >= freeReaders:
		return c.reserveStorage(ctx, s.topic, len(s.key), true)
	}
	return nil
}

// forgetCounts drops the outdated counts of groups and queues.
func (c *Coordinator) forgetCounts() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.readerCounts, func(_ string, r readerCount) bool { return time.Since(r.counted) > recountInterval })
}

// admitMember returns an error if a storage quota leaves no space for a new member of a large group.
func (g *group) admitMember(ctx context.Context, m *quirev1.SyncGroupRequest) error {
	if !m.Join {
		return nil
	}
	g.mu.Lock()
	free := len(g.state.Members()) < freeMembers || g.state.Find(m.Member) != nil
	g.mu.Unlock()
	if free {
		return nil
	}
	return g.c.reserveStorage(ctx, g.topic, len(m.Name), true)
}

// waitKey identifies a group or queue in Coordinator.waiting.
type waitKey struct {
	kind        kind
	topic, name string
}

// beginWait registers a client's long poll, or returns an error if too many are already waiting for the same
// group or queue. After success, the caller must call the returned function when the poll ends.
func (c *Coordinator) beginWait(s *requestTarget) (end func(), err error) {
	key := waitKey{s.kind, s.topic, s.name}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting[key] >= c.cfg.MaxWaiting {
		return nil, status.New(status.Overloaded, "%d requests are already waiting for %q of topic %q on this broker: "+
			"use fewer consumers that claim more records each", c.cfg.MaxWaiting, s.name, s.topic)
	}
	c.waiting[key]++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.waiting[key]--; c.waiting[key] == 0 {
			delete(c.waiting, key)
		}
	}, nil
}
