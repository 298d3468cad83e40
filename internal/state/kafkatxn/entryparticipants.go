package kafkatxn

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Participant is a partition, or a consumer group of the transaction's tenant if Group is set. A topic that is created again under
// the same name is another participant.
type Participant struct {
	Topic     ident.TopicID
	Partition int32
	Group     string
}

// compare orders partitions before groups.
func (p Participant) compare(q Participant) int {
	return cmp.Or(cmp.Compare(p.Group, q.Group), bytes.Compare(p.Topic[:], q.Topic[:]), cmp.Compare(p.Partition, q.Partition))
}

// SplitParticipants divides a list in which the groups come last.
func SplitParticipants(all []Participant) (partitions, groups []Participant) {
	if i := slices.IndexFunc(all, func(p Participant) bool { return p.Group != "" }); i >= 0 {
		return all[:i], all[i:]
	}
	return all, nil
}

// ByTopic yields each run of partitions that have the same topic.
func ByTopic(partitions []Participant) iter.Seq2[ident.TopicID, []Participant] {
	return func(yield func(ident.TopicID, []Participant) bool) {
		for rest := partitions; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].Topic == rest[0].Topic {
				n++
			}
			if !yield(rest[0].Topic, rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}
