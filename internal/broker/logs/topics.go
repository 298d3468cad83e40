package logs

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// TopicID returns the ID of the named topic.
func (rd *Reader) TopicID(name string) (ident.TopicID, error) {
	t, err := rd.cfg.Topics.Lookup(name)
	if err != nil {
		return ident.TopicID{}, err
	}
	return t.ID(), nil
}

// TopicName returns the short name of a topic in the local catalog. It does not open the topic.
func (rd *Reader) TopicName(id ident.TopicID) (name string, ok bool) {
	rd.cfg.Control.View(func(s *catalog.Catalog) {
		if info, _ := s.Topic(id); info != nil {
			name, ok = info.Name.Short(), true
		}
	})
	return name, ok
}

// Partitioned reports whether the local catalog has the topic, with the setting partitions.
func (rd *Reader) Partitioned(id ident.TopicID) (partitioned bool) {
	rd.cfg.Control.View(func(s *catalog.Catalog) {
		info, ok := s.Topic(id)
		partitioned = ok && info.Partitioned()
	})
	return partitioned
}

// KeyedTopic reports whether a topic is read by key, and whether it is compacted.
func (rd *Reader) KeyedTopic(name string) (keyed, compacted bool, err error) {
	t, err := rd.cfg.Topics.Lookup(name)
	if err != nil {
		return false, false, err
	}
	return t.Info().ReadByKey(), t.Info().Type.Compacts(), nil
}

// Ranges returns the number of active ranges of a topic.
func (rd *Reader) Ranges(topic string) (int, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return 0, err
	}
	return len(t.ActiveRanges()), nil
}

// TopicInfo returns a snapshot of a topic in the local catalog, or nil. It does not open the topic.
func (rd *Reader) TopicInfo(id ident.TopicID) (info *catalog.Topic) {
	rd.cfg.Control.View(func(s *catalog.Catalog) { info, _ = s.Topic(id) })
	return info
}

// DuplicateWindow returns the ID of a topic, and the time for which it remembers message IDs.
func (rd *Reader) DuplicateWindow(topic string) (ident.TopicID, time.Duration, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return ident.TopicID{}, 0, err
	}
	return t.ID(), t.Info().Settings.DuplicateWindow, nil
}

// Deletions returns the number of topic deletions in the local catalog.
func (rd *Reader) Deletions() (n uint64) {
	rd.cfg.Control.View(func(s *catalog.Catalog) { n = s.Deletions() })
	return n
}

// Deleted reports whether the local catalog has a tombstone for the topic. It returns false for an unknown ID.
func (rd *Reader) Deleted(id ident.TopicID) (gone bool) {
	rd.cfg.Control.View(func(s *catalog.Catalog) { _, gone = s.Deleted(id) })
	return gone
}
