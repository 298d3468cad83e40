package queues

import (
	"context"
	"sync/atomic"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// redriver redrives and discards dead letters. In a sharded queue, the first shard does so for all.
type redriver struct {
	q       *instance
	shards  *shardSet
	inbox   *inbox
	dead    *deadLetters
	mover   *letterMover
	counter *letterCounter
	// settling is held while dead letters are redriven or discarded, so that two requests cannot both redrive one.
	settling requestLock
	// requeues increases at the start and at the end of each requeue, so it is odd during one.
	requeues atomic.Uint64
}

// watch returns a function that reports whether no dead letter can have returned to the queue since the call.
func (rd *redriver) watch() (quiet func() bool) {
	before := rd.requeues.Load()
	return func() bool { return before%2 == 0 && rd.requeues.Load() == before }
}

// settle redrives or discards dead letters.
func (rd *redriver) settle(ctx context.Context, m *quirev1.SettleDeadLettersRequest) (*quirev1.SettleDeadLettersResponse, error) {
	q := rd.q
	if len(m.Ids) == 0 || len(m.Ids) > maxClaim {
		return nil, status.New(status.InvalidArgument,
			"number of dead letter IDs must be between 1 and %d, got %d", maxClaim, len(m.Ids))
	}
	// A redrive only checks that the storage quota is not exhausted. It reserves nothing, because each appended
	// record replaces a dead letter.
	if m.Redrive {
		if err := q.env.Quotas.ReserveStorage(ctx, q.topic, 0, false); err != nil {
			return nil, err
		}
	}
	if err := rd.dead.ensureDurable(ctx, m.Ids); err != nil {
		return nil, err
	}
	release := q.partRequest(peerpb.QueuePartRequest_KIND_RELEASE_DEAD)
	release.DeadLetters = letterPositions(m.Ids)
	if _, err := rd.shards.callOthers(ctx, release); err != nil {
		return nil, err
	}
	if err := rd.settling.lock(ctx); err != nil {
		return nil, err
	}
	defer rd.settling.unlock()
	unknown, err := rd.settleLetters(ctx, m)
	if err != nil {
		rd.counter.invalidate()
		return nil, err
	}
	// Save the count now, since the stored state is all that describes a queue until it is loaded again after a crash.
	_ = q.saveAfter(ctx, func() error { return nil })
	return &quirev1.SettleDeadLettersResponse{Unknown: unknown}, nil
}

// release prepares this shard for the first shard's deletion of the given dead letters. A request without IDs follows a redrive,
// and saves a state that has its jobs.
func (rd *redriver) release(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		if err := rd.inbox.awaitRedriven(ctx); err != nil {
			return err
		}
	}
	return rd.dead.ensureDurable(ctx, ids)
}

// storedLetter is a dead letter that is being redriven or discarded.
type storedLetter struct {
	key     []byte
	version string
	// value is the stored form. It is nil for a discard.
	value []byte
	// size is the number of bytes that the letter holds in memory.
	size int
	// overflowed is set if the record was too large for one entry, so that its value is stored under a separate
	// key.
	overflowed bool
	// letter is the decoded dead letter. It is nil for a discard, which must also work for a damaged one.
	letter *quirev1.DeadLetter
	// marker is a cursor to where the topic ended just before an earlier attempt to redrive this dead letter. A
	// retry searches from there for the redriven record. It is empty if no attempt was recorded.
	marker string
}

// settleLetters redrives or discards dead letters in batches of about maxMoveBytes. It returns the indexes of
// the IDs that match no dead letter.
func (rd *redriver) settleLetters(ctx context.Context, m *quirev1.SettleDeadLettersRequest) (unknown []uint32, err error) {
	if err := rd.q.letters.stopLateWrites(ctx); err != nil {
		return nil, err
	}
	markers, err := rd.loadMarkers(ctx)
	if err != nil {
		return nil, err
	}
	var letters []*storedLetter
	size, seen := 0, map[string]bool{}
	for i, id := range m.Ids {
		var l *storedLetter
		if key, ok := rd.q.keys.letterOfID(id); ok && !seen[string(key)] {
			if l, err = rd.loadLetter(ctx, id, key, m.Redrive); err != nil {
				return nil, err
			}
			seen[string(key)] = l != nil
		}
		if l == nil {
			unknown = append(unknown, uint32(i))
			continue
		}
		if size += l.size; size > maxMoveBytes {
			if err := rd.settleBatch(ctx, letters, m); err != nil {
				return nil, err
			}
			letters, size = nil, l.size
		}
		l.marker = markers[string(rd.q.keys.marker(l.key))]
		letters = append(letters, l)
	}
	return unknown, rd.settleBatch(ctx, letters, m)
}

// loadLetter returns the dead letter at key, with its record if decode is set, or nil if there is none with that ID.
func (rd *redriver) loadLetter(ctx context.Context, id string, key []byte, decode bool) (*storedLetter, error) {
	v, err := rd.q.letters.Get(ctx, key)
	if v.Key = key; err != nil || !v.Found || !rd.q.letterHasID(&v, id) {
		return nil, err
	}
	l := &storedLetter{key: key, version: v.Version, overflowed: hasOverflow(v.Value)}
	if decode {
		if l.letter, err = rd.dead.decode(ctx, &v); l.letter == nil || err != nil {
			return nil, err
		}
		l.value, l.size = v.Value, l.letter.SizeVT()
	}
	return l, nil
}

// settleBatch deletes dead letters, after appending or requeueing their records if redrive is set.
func (rd *redriver) settleBatch(ctx context.Context, letters []*storedLetter, m *quirev1.SettleDeadLettersRequest) (err error) {
	q := rd.q
	if m.Redrive {
		if letters, err = rd.redrive(ctx, letters, m.AllReaders); err != nil || len(letters) == 0 {
			return err
		}
	}
	if err := rd.deleteLetters(ctx, letters); err != nil {
		return err
	}
	q.mu.Lock()
	q.state.DeadSettled(uint64(len(letters)))
	q.own.MarkUnsaved()
	q.mu.Unlock()
	return nil
}

// deleteLetters deletes each dead letter together with its overflow value and its marker, so that a crash leaves neither behind.
func (rd *redriver) deleteLetters(ctx context.Context, letters []*storedLetter) error {
	groups := make([][]leader.KeyWrite, len(letters))
	for i, l := range letters {
		groups[i] = append(rd.deleteAttachments(l), leader.KeyWrite{Key: l.key, Change: leader.KeyDelete})
	}
	return rd.q.letters.each(ctx, func(store statestore.Fenced) error { return store.DeleteGroups(ctx, groups...) })
}

// deleteAttachments returns the deletions of a dead letter's overflow value and marker, if it has them.
func (rd *redriver) deleteAttachments(l *storedLetter) (ops []leader.KeyWrite) {
	if l.overflowed {
		ops = append(ops, leader.KeyWrite{Key: overflowKey(l.key), Change: leader.KeyDelete})
	}
	if l.marker != "" {
		ops = append(ops, leader.KeyWrite{Key: rd.q.keys.marker(l.key), Change: leader.KeyDelete})
	}
	return ops
}
