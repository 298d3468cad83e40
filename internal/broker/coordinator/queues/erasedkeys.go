package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"weak"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/state/ownership"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// erasedKeys recognizes the records that a topic's unfinished erasures cover. It is immutable, and nil covers none.
type erasedKeys struct {
	topic   *catalog.Topic
	records *catalog.ErasedRecords
}

// erasedKeysOf returns the erasures that the local catalog lists for a queue's topic. They can take megabytes, so queues that are loaded
// one after the other share them.
func (svc *Service) erasedKeysOf(key []byte) *erasedKeys {
	t := svc.topicOf(key)
	if t == nil || len(t.Erasures) == 0 {
		return nil
	}
	svc.mu.Lock()
	defer svc.mu.Unlock()
	x := svc.lastErased.Value()
	if x.through() != t.LastErasure() || x.topic.ID != t.ID {
		x = &erasedKeys{t, t.ErasedRecords(t.LastErasure())}
		svc.lastErased = weak.Make(x)
	}
	return x
}

// through returns the number of the last erasure.
func (x *erasedKeys) through() uint64 {
	if x == nil {
		return 0
	}
	return x.topic.LastErasure()
}

func (x *erasedKeys) has(p keyindex.Place, key []byte) bool {
	return x != nil && x.records.Has(p.Range, p.Offset, key)
}

// mayHave reports whether the record at p can be older than the last erasure.
func (x *erasedKeys) mayHave(p keyindex.Place) bool {
	r, ok := x.topic.Range(p.Range)
	return !ok || p.Offset < r.ErasureEnd(x.through())
}

// hasEntry reports whether the payload of e is an erased record.
func (x *erasedKeys) hasEntry(e *schedule.Entry) bool {
	if x == nil || !x.mayHave(e.Place) {
		return false
	}
	r, _ := decodePayload(e.Payload)
	return x.has(e.Place, r.GetKey())
}

// stripPayloads removes the erased payloads from entries. Their jobs count as missed when they are due.
func (x *erasedKeys) stripPayloads(entries []schedule.Entry) {
	for i := range entries {
		if e := &entries[i]; x.hasEntry(e) {
			e.Payload, e.Size = nil, 0
		}
	}
}

// maxErasingQueues limits the queues that one call of EraseKeys works on at a time.
const maxErasingQueues = 8

// EraseKeys implements coordinator.Coordinator.EraseCopies; see keyEraser.
func (svc *Service) EraseKeys(ctx context.Context, topic ident.TopicID, through uint64) error {
	prefix := directory.PrefixOf(directory.Queue, topic)
	var erasing errgroup.Group // without a context, so that one queue does not stop the others
	erasing.SetLimit(maxErasingQueues)
	err := svc.dir.Scan(ctx, prefix, func(key []byte, _ ownership.Stored) error {
		key = slices.Clone(key)
		erasing.Go(func() error { return svc.eraseKeysOf(ctx, key, through) })
		return ctx.Err()
	})
	if err = cmp.Or(erasing.Wait(), err); err != nil {
		return err
	}
	// The errors of jobs are also in the states that moves have left behind, and in the transactions that report them.
	if err := svc.dir.RemoveLeftoversNow(ctx, prefix); err != nil {
		return err
	}
	return svc.relays.AwaitEntries(ctx, func(e *outbox.Entry) bool {
		if !strings.HasPrefix(e.Reader, string(prefix)) {
			return false
		}
		_, input := txn.SplitInput(e)
		return decodeQueueInput(input).failure != nil
	})
}

// eraseKeysOf asks the first shard of a queue for an erasure until that is done or the queue is gone, for at most coord.Timeout.
func (svc *Service) eraseKeysOf(ctx context.Context, key []byte, through uint64) error {
	to, known := svc.sessions.TargetOf(key)
	if !known {
		return nil
	}
	m := partRequest(&to, peerpb.QueuePartRequest_KIND_ERASE_KEYS)
	m.Erasure = through
	err := svc.repeatWhileUnavailable(ctx, func() error {
		l, err := svc.dir.Settle(ctx, key)
		if err != nil || !l.Entry.Found() {
			return err
		}
		first, err := svc.locateShard(ctx, to, rq.Part{})
		if err == nil {
			_, err = svc.sessions.Send(ctx, &first, coord.TypeQueuePart, m)
		}
		if status.CodeOf(err) == status.ReaderNotFound {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("queue %q: %w", to.Name, err)
	}
	return nil
}

// repeatWhileUnavailable calls f until it has another result than status.Unavailable, for at most coord.Timeout.
func (svc *Service) repeatWhileUnavailable(ctx context.Context, f func() error) error {
	for since := time.Now(); ; {
		err := f()
		if status.CodeOf(err) != status.Unavailable || time.Since(since) > coord.Timeout || svc.env.Await(ctx, nil, coord.PollInterval) != nil {
			return err
		}
	}
}
