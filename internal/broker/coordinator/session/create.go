package session

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/status"
)

const (
	// The first freeReaders groups and queues of a topic are exempt from the storage quota. A tenant that has used up
	// its quota can therefore still start consumers.
	freeReaders = 100
	// recountInterval is how long a topic's number of groups or queues is cached, because counting them
	// requires a key scan.
	recountInterval = time.Second
)

// readerCount estimates a topic's number of groups or of queues.
type readerCount struct {
	n       int
	counted time.Time
}

// admitReader returns an error unless the request may create the group or queue s, and its topic may have another one.
// Only creation is limited, so a
// topic that already has more keeps working. Concurrent creations may exceed the limit slightly.
func (t *Table) admitReader(ctx context.Context, s *Target) error {
	if !s.Creates && s.Kind == directory.KafkaGroup {
		return status.New(status.ReaderNotFound, "there is no Kafka group %q", s.Name)
	}
	if !s.Creates {
		return cmp.Or(t.CheckKind(ctx, s), error(status.New(status.ReaderNotFound, "topic %q has no group or queue %q", s.Topic, s.Name)))
	}
	prefix := directory.PrefixOf(s.Kind, ident.TopicID(s.Key[1:]))
	t.mu.Lock()
	count := t.readerCounts[string(prefix)]
	t.mu.Unlock()
	if time.Since(count.counted) > recountInterval || count.n >= t.cfg.MaxReaders {
		n, err := s.Store.Count(ctx, prefix)
		if err != nil {
			return err
		}
		count = readerCount{n, time.Now()}
	}
	t.mu.Lock()
	if latest := t.readerCounts[string(prefix)]; latest.counted.Equal(count.counted) && latest.n < t.cfg.MaxReaders {
		count.n = max(count.n, latest.n) // another creation may have been admitted meanwhile
	}
	t.readerCounts[string(prefix)] = readerCount{count.n + 1, count.counted}
	t.mu.Unlock()
	switch {
	case count.n >= t.cfg.MaxReaders && s.Kind == directory.KafkaGroup:
		return status.New(status.LimitReached, "the tenant has reached the limit of %d Kafka groups: delete unused ones with a Kafka admin client",
			t.cfg.MaxReaders)
	case count.n >= t.cfg.MaxReaders:
		return status.New(status.LimitReached, "topic %q has reached the limit of %d %ss: delete unused ones with `quire %[3]s delete`",
			s.Topic, t.cfg.MaxReaders, s.Kind)
	case count.n >= freeReaders:
		return t.env.Quotas.ReserveStorage(ctx, s.Topic, len(s.Key), true)
	}
	return nil
}

// ForgetCounts drops the outdated counts of groups and queues.
func (t *Table) ForgetCounts() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.readerCounts, func(_ string, r readerCount) bool { return time.Since(r.counted) > recountInterval })
}

// CheckKind is called when a requested group or queue does not exist. It returns an error if the request asks
// for a group but the name belongs to a queue, or the reverse.
func (t *Table) CheckKind(ctx context.Context, s *Target) error {
	for _, other := range directory.Kinds() {
		if other == s.Kind {
			continue
		}
		if v, err := t.dir.Read(ctx, 0, append([]byte{byte(other)}, s.Key[1:]...)); err != nil {
			return err
		} else if v.Found() {
			return status.New(status.ReaderNotFound, "%q of topic %q is a %s, not a %s: use `quire %[3]s`", s.Name, s.Topic, other, s.Kind)
		}
	}
	return nil
}
