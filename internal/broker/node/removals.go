package node

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// Removals tells which records of a topic are removed. It reports none for an unknown topic.
func (b *Broker) Removals(topic string) logreader.Removals {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return logreader.Removals{}
	}
	return t.Log().Removals()
}

// RetentionUse returns how close retention is to deleting an unfinished record, and the value of the setting that would.
func (b *Broker) RetentionUse(topic string, appended ident.Timestamp) (use planner.RetentionUse, limit string) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return use, ""
	}
	if use = t.RetentionUse(appended, b.Now()); use.Setting == "" {
		return use, ""
	}
	return use, t.Info().Settings.Values()[use.Setting]
}
