package node

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// KeyRangeOf returns the key range of one of a topic's ranges, or false if the catalog does not list that range.
func (b *Broker) KeyRangeOf(topic string, id ident.RangeID) (keyspace.KeyRange, bool) {
	if t, err := b.Topics.Lookup(topic); err == nil {
		if r, ok := t.Info().Range(id); ok {
			return r.KeyRange, true
		}
	}
	return keyspace.KeyRange{}, false
}
