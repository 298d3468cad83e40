package outbox

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// step is an effect as the relay schedules it.
type step struct {
	*Effect
	// late is set if the effect waits until the entry's other effects are applied (T8). All appends are late.
	late bool
}

// steps returns the effects in the order of their IDs. Ranges store these IDs, so the order must never change.
//
// A topic applies effects in ID order, so no late effect may precede an early one for the same topic: each would wait
// for the other. That can happen only in a log with a key index, which accepts both appends and puts. If it does, all
// late effects move to the end. A put or delete that follows an append of its key is then late too, so that the writes
// of each key keep their order.
func steps(effects []Effect) []step {
	all := make([]step, len(effects))
	var appendedTo []ident.TopicID
	blocked := false
	for i := range effects {
		e := &effects[i]
		all[i] = step{e, e.Kind == Append}
		if seen := slices.Contains(appendedTo, e.Topic.ID); e.Kind != Append {
			blocked = blocked || seen
		} else if !seen {
			appendedTo = append(appendedTo, e.Topic.ID)
		}
	}
	if blocked {
		return lateLast(all)
	}
	return all
}

// lateLast moves the appends, and all later writes of their keys, to the end.
func lateLast(all []step) []step {
	type topicKey struct {
		topic ident.TopicID
		key   string
	}
	appended := map[topicKey]bool{}
	var early, late []step
	for _, s := range all {
		k := topicKey{s.Topic.ID, string(s.Key)}
		if s.late && s.Key != nil {
			appended[k] = true
		}
		if s.late = s.late || appended[k]; s.late {
			late = append(late, s)
		} else {
			early = append(early, s)
		}
	}
	return append(early, late...)
}
