package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Transactions commits transactions for a session. A transaction atomically acknowledges an input, such as claimed
// queue records or a group member's batch, and writes to other topics. Those writes are called its effects.
//
// A committed transaction cannot be undone, so everything that could reject an effect is checked before the commit
// and never again (T2). This package checks what depends on the client: permissions, tenants and quotas. It also
// binds each name to a topic ID, so that a permission on a topic is never used for a later topic of the same name.
// The coordinator checks the effects against their topics' types and settings, once it knows that the request is
// not a retry.
type Transactions struct{ s *Session }

// Transactions returns the session's operations on transactions.
func (s *Session) Transactions() Transactions { return Transactions{s} }

// Commit validates and authorizes a transaction, and forwards it to its coordinator. It modifies req.
func (t Transactions) Commit(ctx context.Context, req *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	s := t.s
	if err := checkInput(req); err != nil {
		return nil, err
	}
	if len(req.MessageId) == 0 {
		if err := s.resolve(MayShare, &req.Topic); err != nil {
			return nil, err
		}
	}
	use, size, err := t.bindEffects(req)
	if err == nil {
		err = s.admit(ctx, use)
	}
	if err == nil && use == Write {
		err = s.meter.ReserveTransaction(ctx, size)
	}
	if err != nil {
		return nil, err
	}
	s.meter.CountRates(len(req.Effects), size)
	switch {
	case req.Member != nil:
		req.Member.Topic = req.Topic
	case len(req.MessageId) > 0:
		req.Topic = req.Targets[0].Topic
	}
	return coordinate[*quirev1.CommitResponse](ctx, s, req)
}

// checkInput returns an error unless req has exactly one well-formed input.
func checkInput(req *quirev1.CommitRequest) error {
	jobs, member, id := req.Queue != "" || len(req.Receipts) > 0, req.Member != nil, len(req.MessageId) > 0
	switch {
	case !jobs && !member && !id:
		return invalid("a transaction needs an input: receipts of a queue, a group member's cursor, or a message ID")
	case jobs && member, id && (jobs || member || req.Topic != ""):
		return invalid("a transaction has only one input: receipts of a queue, a group member's cursor, or a message ID")
	case jobs && len(req.Receipts) == 0:
		return invalid("a transaction of queue %q needs at least one receipt", req.Queue)
	case req.Failure != nil && !jobs:
		return invalid("only a transaction with receipts of a queue can nack, reject or snooze")
	case member && (req.Member.Join || req.Member.WaitMs > 0 || req.Member.Cursor == ""):
		return invalid("a group member's transaction must have a cursor, and cannot join or wait")
	case len(req.MessageId) > MaxIDBytes:
		return invalid("a message ID must have 1 to %d bytes, got %d", MaxIDBytes, len(req.MessageId))
	case id && len(req.Effects) == 0:
		return invalid("a transaction without an input needs at least one effect")
	}
	return nil
}

// bindEffects authorizes the effects of req. It replaces req.Targets with the resolved names and IDs of the topics that
// the effects write to, without duplicates and in order of first use. It returns the kind of quota that applies and the
// total size of the effects.
func (t Transactions) bindEffects(req *quirev1.CommitRequest) (use Use, size int, err error) {
	for _, e := range req.Effects {
		size += wire.EffectSize(e)
	}
	if err := wire.CheckTxSize(size, len(req.Effects), len(req.Targets)); err != nil {
		return use, 0, err
	}
	targets := targetSet{s: t.s, named: req.Targets, index: make([]int, len(req.Targets))}
	if use = Free; len(req.MessageId) > 0 {
		use = Write // the message ID takes storage even if all effects are deletes
	}
	for i, e := range req.Effects {
		if int(e.Target) >= len(req.Targets) {
			return use, 0, invalid("effect %d: target %d does not exist: the transaction has %d", i+1, e.Target, len(req.Targets))
		}
		if err := targets.bind(e); err != nil {
			return use, 0, effectError(i, e, err)
		}
		e.TtlUs = min(e.TtlUs, uint64(keyindex.MaxDurationTTL))
		if e.Kind != quirev1.Effect_KIND_DELETE || use == Free && t.s.useOfDelete(targets.bound[e.Target].Topic) == Write {
			use = Write
		}
	}
	req.Targets = targets.bound
	return use, size, nil
}

// targetSet resolves the topic names in one transaction. Several names may refer to the same topic.
type targetSet struct {
	s     *Session
	named []*quirev1.Target
	// index[i] is one plus the index in bound of the topic named[i], or 0 if that name is not resolved yet.
	index []int
	bound []*quirev1.Target
}

// bind checks that the client may write to the topic of e, and changes e.Target to that topic's index in t.bound.
func (t *targetSet) bind(e *quirev1.Effect) error {
	index := &t.index[e.Target]
	if *index == 0 {
		name := t.named[e.Target].Topic
		if err := t.s.resolve(MayWrite, &name); err != nil {
			return err
		}
		topic, err := t.s.backend.Reader.Topic(name)
		if err != nil {
			return err
		}
		*index = 1 + slices.IndexFunc(t.bound, func(b *quirev1.Target) bool { return bytes.Equal(b.Id, topic.ID[:]) })
		if *index == 0 {
			t.bound = append(t.bound, &quirev1.Target{Topic: name, Id: slices.Clone(topic.ID[:])})
			*index = len(t.bound)
		}
	}
	e.Target = uint32(*index - 1)
	return nil
}

// effectError adds the position and kind of the effect at index i to the message of its error.
func effectError(i int, e *quirev1.Effect, err error) error {
	cause, ok := errors.AsType[*status.Error](err)
	if !ok {
		return err
	}
	kind := strings.ToLower(strings.TrimPrefix(e.Kind.String(), "KIND_"))
	wrapped := *cause
	wrapped.Message = fmt.Sprintf("effect %d (%s): %s", i+1, kind, cause.Message)
	return &wrapped
}

// redactStuck removes the topic that stuck transactions wait for, and its error, unless the client may see that topic.
// It may be a target of another consumer's transaction, or of another tenant's that is ahead in a shared topic. stuck
// may be nil.
func (s *Session) redactStuck(stuck *quirev1.StuckTransactions) {
	if stuck == nil || s.who.Admin {
		return
	}
	// The coordinator omits the default tenant from a name, whereas CanSee takes a short name to be the client's own.
	if name, err := catalog.ParseName(stuck.Topic); err != nil || !s.who.CanSee(name.String()) {
		stuck.Topic, stuck.Error = "", ""
	}
}
