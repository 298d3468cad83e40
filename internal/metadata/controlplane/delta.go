package controlplane

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxRecentChanges limits the number of topic changes that a Control remembers. A caller of ChangesSince that is
// further behind gets all topics, which costs about as much as looking up that many changed topics one by one.
const maxRecentChanges = 1 << 15

// Version identifies a state of the topics in the local catalog. It increases with each change, and has no meaning
// in another process. The zero Version precedes all states.
type Version uint64

// Delta describes how the topics of the catalog have changed since an earlier Version.
type Delta struct {
	// Topics holds the current entries of the topics that were created or changed, and Deleted the IDs of those
	// that no longer exist.
	Topics  []*catalog.Topic
	Deleted []ident.TopicID
	// All is set if the changes are unknown. Topics then lists every topic, Deleted is empty, and the caller must
	// discard everything that it derived from earlier deltas.
	All bool
	// Version is the argument for the next call of ChangesSince.
	Version Version
}

// Empty reports whether no topic has changed.
func (d *Delta) Empty() bool { return !d.All && len(d.Topics)+len(d.Deleted) == 0 }

// ChangesSince returns the topics that have changed after version v, or all topics if v is zero. Background loops
// use it instead of Topics, so that their cost depends on the rate of changes and not on the size of the catalog.
// Like View, it reflects everything that a preceding Barrier has waited for.
func (c *Control) ChangesSince(v Version) (d Delta) {
	c.View(func(all *catalog.Catalog) {
		recent := &c.shards.recent
		d.Version = recent.version()
		ids, known := recent.since(v)
		if !known {
			d.Topics, d.All = all.Topics(), true
			return
		}
		for _, id := range ids {
			if t, ok := all.Topic(id); ok {
				d.Topics = append(d.Topics, t)
			} else {
				d.Deleted = append(d.Deleted, id)
			}
		}
	})
	return d
}

// recentChanges lists the topics that the latest commands changed, oldest first. It is protected by shards.mu, and
// updated together with the catalog.
type recentChanges struct {
	// dropped is the number of earlier changes that are no longer listed.
	dropped uint64
	topics  []ident.TopicID
}

func (r *recentChanges) version() Version { return Version(1 + r.dropped + uint64(len(r.topics))) }

func (r *recentChanges) add(c Change) {
	switch {
	case c.All:
		r.dropped, r.topics = r.dropped+uint64(len(r.topics))+1, nil
		return
	case c.Topic.IsZero():
		return
	case len(r.topics) == maxRecentChanges:
		const half = maxRecentChanges / 2
		r.dropped, r.topics = r.dropped+half, slices.Delete(r.topics, 0, half)
	}
	r.topics = append(r.topics, c.Topic)
}

// since returns the distinct topics that changed after v, or false if some of those changes have been dropped.
func (r *recentChanges) since(v Version) (ids []ident.TopicID, known bool) {
	if uint64(v) <= r.dropped {
		return nil, false
	}
	ids = slices.Clone(r.topics[uint64(v)-1-r.dropped:])
	slices.SortFunc(ids, func(a, b ident.TopicID) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(ids), true
}
