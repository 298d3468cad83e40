package node

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// TopicName returns the short name of a topic in the local catalog. It does not open the topic.
func (b *Broker) TopicName(id ident.TopicID) (name string, ok bool) {
	b.control.View(func(s *catalog.Catalog) {
		if info, _ := s.Topic(id); info != nil {
			name, ok = info.Name.Short(), true
		}
	})
	return name, ok
}
