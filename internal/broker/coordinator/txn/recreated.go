package txn

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// A message ID is stored under the ID of its transaction's first topic. If that topic is deleted and created again, a
// retry has another key, and would repeat the effects on the other topics. A transaction therefore also looks for its
// message ID under the predecessors of its first topic, the deleted topics of the same name. It is a duplicate if it finds
// one that wrote to a topic to which it writes too.
//
// Keying message IDs by the topic's name would be simpler. But after all topics of a transaction have been created again,
// nothing is left of its effects, and treating the ID as used would silently discard a write.

const (
	// maxPredecessors limits the deleted topics of one name under which a message ID is looked up.
	maxPredecessors = 16
	// predecessorCacheTime is how long the result of predecessorsInUse is reused.
	predecessorCacheTime = time.Minute
)

// firstTopic returns the topic in the key of a mark.
func firstTopic(id []byte) ident.TopicID { return ident.TopicID(id[1:]) }

// otherTopics returns the topics that an entry writes to, except the one in the key of its mark.
func otherTopics(id []byte, e *outbox.Entry) (topics []ident.TopicID) {
	for i := range e.Effects {
		if t := e.Effects[i].Topic.ID; t != firstTopic(id) && !slices.Contains(topics, t) {
			topics = append(topics, t)
		}
	}
	return topics
}

// topicsOfMark returns the topics to store in the mark of a finished entry. It prefers those that were registered with the
// transaction, because the entry no longer has its conditional effect.
func (r *relay) topicsOfMark(id []byte, e outbox.Stored) []ident.TopicID {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.messages[string(id)]; ok && m.key == e.Key {
		return m.others
	}
	return otherTopics(id, e.Entry)
}

// committedBeforeRecreation reports whether d repeats a transaction that committed under a predecessor of its first topic.
// It waits for such a transaction if it is unfinished.
func (r *relay) committedBeforeRecreation(ctx context.Context, id []byte, d *Draft) (bool, error) {
	others := otherTopics(id, &d.entry)
	if len(others) == 0 {
		return false, nil
	}
	shared := func(t ident.TopicID) bool { return slices.Contains(others, t) }
	predecessors, err := r.predecessorsInUse(ctx, firstTopic(id))
	if err != nil {
		return false, coord.Unavailable(err)
	}
	for _, topic := range predecessors {
		oldID := slices.Clone(id)
		copy(oldID[1:], topic[:])
		// An unfinished transaction is forgotten only after its mark is stored, so look for it first.
		r.mu.Lock()
		running, unfinished := r.messages[string(oldID)]
		r.mu.Unlock()
		if unfinished && slices.ContainsFunc(running.others, shared) {
			if err := r.relays.awaitOutcome(ctx, running.reservation); status.CodeOf(err) != status.ConditionFailed {
				return err == nil, err
			}
		}
		mark, err := r.store.Get(ctx, oldID)
		if err != nil {
			return false, coord.Unavailable(err)
		}
		if slices.ContainsFunc(statestore.MarkTopics(mark.Value), shared) {
			return true, nil
		}
	}
	return false, nil
}

// predecessorsInUse returns the predecessors of a topic that still have message IDs. Most topics have none. A cached result
// misses nothing, because a deleted topic gets no new message IDs.
func (r *relay) predecessorsInUse(ctx context.Context, topic ident.TopicID) ([]ident.TopicID, error) {
	r.mu.Lock()
	if time.Since(r.predecessorsSince) > predecessorCacheTime {
		r.predecessors, r.predecessorsSince = map[ident.TopicID][]ident.TopicID{}, time.Now()
	}
	inUse, cached := r.predecessors[topic]
	r.mu.Unlock()
	if cached {
		return inUse, nil
	}
	all := r.b.Predecessors(topic)
	for _, old := range all[max(len(all)-maxPredecessors, 0):] {
		used, err := r.hasMessageIDs(ctx, old)
		if err != nil {
			return nil, err
		}
		if used {
			inUse = append(inUse, old)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.predecessors[topic] = inUse
	return inUse, nil
}

// hasMessageIDs reports whether a topic is the first of an unfinished transaction, or has a mark.
func (r *relay) hasMessageIDs(ctx context.Context, topic ident.TopicID) (bool, error) {
	unfinished := false
	r.mu.Lock()
	for id := range r.messages {
		unfinished = unfinished || firstTopic([]byte(id)) == topic
	}
	r.mu.Unlock()
	if unfinished {
		return true, nil
	}
	return r.store.HasEntries(ctx, statestore.StatePrefix(statestore.MessageKind, topic))
}

// SweepMarks deletes the marks of transactions whose topics have all been deleted. No retry can repeat their effects, and
// they could stay for days.
func (rs *Relays) SweepMarks(store *statestore.Store) error {
	prefix := []byte{statestore.MessageKind}
	exists := func(topic ident.TopicID) bool { return !rs.b.Deleted(topic) }
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(rs.env.Ctx, prefix, after)
		if err == nil && slices.ContainsFunc(keys, func(key []byte) bool { return !exists(firstTopic(key)) }) {
			next, err = sweepPage(rs.env.Ctx, store, after, exists)
		}
		if err != nil || next == nil {
			return err
		}
		after = next
	}
}

// sweepPage reads one page of marks with their values, and deletes those of which no topic exists.
func sweepPage(ctx context.Context, store *statestore.Store, after []byte, exists func(ident.TopicID) bool) (next []byte, err error) {
	page, err := store.Scan(ctx, []byte{statestore.MessageKind}, after, 0)
	if err != nil {
		return nil, err
	}
	var obsolete [][]byte
	for i := range page.Items {
		if mark := &page.Items[i]; !exists(firstTopic(mark.Key)) && !slices.ContainsFunc(statestore.MarkTopics(mark.Value), exists) {
			obsolete = append(obsolete, mark.Key)
		}
	}
	return page.Next, store.Delete(ctx, obsolete...)
}
