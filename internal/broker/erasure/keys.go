package erasure

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// This file starts the erasure of keys from a log. No error and no log line may contain a key.

// startTimeout limits EraseKeys, which may have to seal a thousand partitions.
const startTimeout = 2 * time.Minute

var errStartTimeout = status.New(status.Unavailable, "the erasure did not start in time: see `quire cluster status`")

// EraseKeys stores an erasure that covers all records of the keys that were acknowledged before the call. The brokers then complete it.
func (e *Eraser) EraseKeys(ctx context.Context, q *quirev1.EraseKeysRequest) (*quirev1.EraseKeysResponse, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errStartTimeout)
	defer cancel()
	t, err := e.erasable(ctx, q.Topic, q.Keys)
	if err != nil {
		return nil, err
	}
	info, k := t.Info(), newTicket(t.Info())
	if q.Ticket != "" {
		if k, err = parseTicket(q.Ticket, info); err != nil {
			return nil, err
		}
	}
	cmd := catalog.EraseKeys{Topic: info.ID, Last: k.Last, Requested: e.cfg.Clock.Timestamp(), Keys: digestsOf(info, q.Keys)}
	cmd.Token = k.token(cmd.Keys)
	requested := func(x catalog.Erasure) bool { return x.Token == cmd.Token }
	if !slices.ContainsFunc(info.Erasures, requested) && info.Erased <= cmd.Last {
		if err := e.prepare(ctx, t, q.Keys); err != nil {
			return nil, err
		}
		if q.Ticket == "" {
			cmd.Last = t.Info().LastErasure()
		}
		if _, err := e.cfg.Topics.Propose(ctx, cmd); err != nil && !errors.Is(err, catalog.ErrConflict) {
			return nil, err
		}
		t.Refresh()
		info = t.Info()
		if _, err := t.RefreshEverywhere(ctx); err != nil { // so that later redrives append no copies
			return nil, status.New(status.Unknown, "the erasure may have started: %w", err)
		}
	}
	i := slices.IndexFunc(info.Erasures, requested)
	if i < 0 {
		return nil, status.NewPermanent(status.Unknown, "an erasure of topic %q has finished since this request was first sent, and may have been "+
			"this one: count the keys' records with a dry run, and send a new request if any must still be erased", t.Name())
	}
	return &quirev1.EraseKeysResponse{Erasure: progressOf(info, info.Erasures[i].Number, &quirev1.ErasureReport{})}, nil
}

// prepare brings the acknowledged records of the keys into sealed segments.
func (e *Eraser) prepare(ctx context.Context, t *topics.Topic, keys [][]byte) error {
	if err := e.enableKeyErasure(ctx); err != nil {
		return err
	}
	if err := e.cfg.Queues.AwaitTransactions(ctx, t.Info().ID); err != nil {
		return err
	}
	return t.SealKeys(ctx, keys)
}

// erasable checks the arguments of an erasure, and returns its topic.
func (e *Eraser) erasable(ctx context.Context, topic string, keys [][]byte) (*topics.Topic, error) {
	if len(keys) == 0 || len(keys) > catalog.MaxErasureKeys {
		return nil, status.New(status.InvalidArgument, "an erasure must have between 1 and %d keys, got %d", catalog.MaxErasureKeys, len(keys))
	}
	for i, key := range keys {
		if len(key) > record.MaxKey {
			return nil, status.New(status.InvalidArgument, "key %d has %d bytes, but a key has at most %d", i+1, len(key), record.MaxKey)
		}
	}
	t, err := e.current(ctx, topic)
	if err != nil {
		return nil, err
	}
	return t, t.CheckCanEraseKeys()
}

// current returns a topic with all changes that were committed before the call.
func (e *Eraser) current(ctx context.Context, topic string) (*topics.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := e.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	t, err := e.cfg.Topics.Lookup(topic)
	if err == nil {
		t.Refresh()
	}
	return t, err
}

// digestsOf returns the distinct digests of keys, sorted.
func digestsOf(t *catalog.Topic, keys [][]byte) []catalog.KeyDigest {
	digests := make([]catalog.KeyDigest, len(keys))
	for i, key := range keys {
		digests[i] = catalog.DigestKey(t.ID, key)
	}
	slices.SortFunc(digests, func(a, b catalog.KeyDigest) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(digests)
}
