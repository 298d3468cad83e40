package logs

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// TrimFilter returns a function that reports whether an operator has removed a record of the topic; see
// topics.Topic.TrimFilter. It returns nil if the topic was never trimmed or does not exist. It never blocks.
func (rd *Reader) TrimFilter(topic string) func(keyindex.Place) bool {
	t, err := rd.cfg.Topics.LookupKnown(topic)
	if err != nil {
		return nil
	}
	return t.TrimFilter()
}

// Removals tells which records of a topic are removed. It reports none for an unknown topic. It never blocks.
func (rd *Reader) Removals(topic string) logreader.Removals {
	t, err := rd.cfg.Topics.LookupKnown(topic)
	if err != nil {
		return logreader.Removals{}
	}
	return t.Log().Removals()
}

// RetentionUse returns how close retention is to deleting an unfinished record, and the value of the setting that would.
func (rd *Reader) RetentionUse(topic string, appended ident.Timestamp) (use planner.RetentionUse, limit string) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return use, ""
	}
	if use = t.RetentionUse(appended, rd.cfg.Clock.Timestamp()); use.Setting == "" {
		return use, ""
	}
	return use, t.Info().Settings.Values()[use.Setting]
}
