package node

import "github.com/quirelog/quire/internal/state/keyindex"

// TrimFilter returns a function that reports whether an operator has removed a record of the topic; see
// topics.Topic.TrimFilter. It returns nil if the topic was never trimmed or does not exist.
func (b *Broker) TrimFilter(topic string) func(keyindex.Place) bool {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return nil
	}
	return t.TrimFilter()
}
