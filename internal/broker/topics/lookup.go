package topics

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Lookup returns the topic that currently has the given name, or topic_not_found. It syncs the catalog before it reports that
// a topic does not exist, so the caller must not hold a lock.
func (b *Manager) Lookup(name string) (*Topic, error) { return b.lookupCached(name, b.LookupName) }

// LookupKnown is like Lookup, but consults only the local catalog and never blocks. It is for callers that have found the topic
// before, for whom a missing topic is a deleted one.
func (b *Manager) LookupKnown(name string) (*Topic, error) {
	return b.lookupCached(name, b.lookupLocal)
}

// LookupName is like Lookup for a parsed name.
func (b *Manager) LookupName(n catalog.Name) (*Topic, error) {
	if t, err := b.lookupLocal(n); err == nil {
		return t, nil
	}
	// Another broker may have just created the topic, so sync the catalog and repeat the lookup (S3).
	// Repeat it even if the sync fails, because a restarted node may have replayed more of its own catalog
	// in the meantime.
	syncErr := b.control.BarrierOf(b.ctx, n)
	t, err := b.lookupLocal(n)
	if err != nil && syncErr != nil {
		return nil, syncErr
	}
	return t, err
}

func (b *Manager) lookupLocal(n catalog.Name) (*Topic, error) {
	var found *catalog.Topic
	b.control.View(func(s *catalog.Catalog) { found, _ = s.Lookup(n) })
	if found == nil {
		return nil, status.New(status.TopicNotFound, "there is no topic %q", n.Short())
	}
	t, _ := b.getOrAddTopic(found)
	return t, nil
}

// lookupCached calls find unless the name is cached, and caches the result.
func (b *Manager) lookupCached(name string, find func(catalog.Name) (*Topic, error)) (*Topic, error) {
	b.mu.RLock()
	t := b.names[name]
	b.mu.RUnlock()
	if t != nil && t.gone.Load() == nil {
		return t, nil
	}
	n, err := catalog.ParseName(name)
	if err != nil {
		return nil, err
	}
	t, err = find(n)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.names[name] = t
	return t, nil
}
