package catalog

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// skippedEpochs is the amount by which SkipEpochs raises a range's epoch. It is more than the number of failovers that
// a catalog can have missed, and far less than the number of epochs that a restore skips.
const skippedEpochs = 1 << 32

// SkipEpochs makes the next leader of each active range of a topic use an epoch that no earlier leader can have used,
// even if this catalog has missed failovers. The open segment keeps its epoch until that leader seals it.
//
// Token must be random. It is the idempotency token, and replaces the process of each range's owner, so that the next
// leader must fence the replicas and get a grant.
type SkipEpochs struct {
	Topic ident.TopicID
	Token ident.Incarnation
}

func (c SkipEpochs) apply(s *State) (Result, error) {
	if c.Token.IsZero() {
		return Result{}, fmt.Errorf("%w: the command that advances the leader epochs of topic %v has no idempotency token", ErrMalformed, c.Topic)
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	var raised []*Range
	for _, r := range t.Ranges {
		if r.Sealed() || r.Owner.Process == c.Token {
			continue
		}
		next := *r
		next.Epoch, next.Owner.Process, next.Version = r.Epoch+skippedEpochs, c.Token, r.Version+1
		raised = append(raised, &next)
	}
	if len(raised) == 0 {
		return Result{Repeated: true, Topic: t}, nil
	}
	t = t.with(raised...)
	s.put(t)
	return Result{Topic: t}, nil
}

// hasSkippedEpochs reports whether the range has had no leader since SkipEpochs.
func (r *Range) hasSkippedEpochs() bool {
	return r.Open != nil && r.Epoch >= r.Open.Epoch+skippedEpochs
}
