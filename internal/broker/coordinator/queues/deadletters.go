package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// deadLetters writes and lists the dead letters of a queue.
type deadLetters struct {
	q        *instance
	payloads *payloads
	counter  *letterCounter
	job      *moveJob
}

func (dl *deadLetters) newJob(onIdle func()) *moveJob {
	return &moveJob{q: dl.q, outages: &dl.payloads.outages, moveBatch: dl.write, onIdle: onIdle}
}

// submit passes the records that were newly marked for dead-lettering to the background job that
// stores them. The caller must hold q.mu.
func (dl *deadLetters) submit() { dl.job.submit(dl.q.state.DrainDying()) }

// write stores dead letters for the first records in the given list, and returns how many it handled. It is safe to
// retry, because the queue keeps tracking the records until the write is known to be durable.
func (dl *deadLetters) write(places []keyindex.Place, reserve reserveFunc) (int, error) {
	q := dl.q
	records, err := dl.payloads.take(q.env.Ctx, places, maxMoveBytes)
	if err != nil {
		return 0, err
	}
	places = places[:len(records)]
	letters := make([]quirev1.DeadLetter, len(records))
	q.mu.Lock()
	for i, r := range records {
		if r != nil {
			r.Attempt, r.Errors = q.state.Attempts(places[i]), joinErrors(r.Errors, q.state.Errors(places[i]))
			letters[i] = quirev1.DeadLetter{Record: r, DiedUs: int64(q.state.TimeOfDeath(q.b.Now(), places[i])), Reason: q.state.Reason(places[i])}
		}
	}
	q.mu.Unlock()
	var values, changes []kv.Change
	for i, r := range records {
		if r == nil {
			continue
		}
		if err := q.svc.encodeStored(q.keys.letter(places[i]), &letters[i], r, &values, &changes); err != nil {
			return 0, err
		}
	}
	if err := reserve(values, changes); err != nil {
		return 0, err
	}
	err = q.letters.write(q.env.Ctx, func(to statestore.Fenced) error { return writeStored(q.env.Ctx, to, values, changes) })
	if err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, p := range places {
		switch {
		case records[i] == nil:
			dl.payloads.dropMissing(p)
		case q.state.MarkDeadLettered(p):
			q.svc.records.WithLabelValues("dead").Inc()
		}
	}
	return len(places), nil
}

// list returns a page of dead letters, ordered by range and offset unless m is a search. Before the first page, it waits
// briefly for pending dead letters to be written, so that earlier rejects are included.
func (dl *deadLetters) list(ctx context.Context, m *quirev1.ListDeadLettersRequest) (*quirev1.ListDeadLettersResponse, error) {
	q := dl.q
	if wire.SearchesLetters(m) {
		return dl.search(ctx, m)
	}
	limit := coord.PageLimit(m.Limit)
	var after []byte
	var elsewhere uint64
	var err error
	if m.After != "" {
		key, ok := q.keys.letterOfID(m.After)
		if !ok {
			return nil, status.New(status.InvalidArgument, "invalid dead letter ID %q", m.After)
		}
		after = key
	} else if elsewhere, err = dl.awaitWritten(ctx); err != nil {
		return nil, err
	}
	list := statestore.Pages{Store: q.letters, Prefix: letterPrefix(q.key), After: after}
	out := &quirev1.ListDeadLettersResponse{}
	for size, more := 0, true; more && len(out.Letters) < limit; {
		var items []kv.KeyValue
		if items, more, err = list.Next(ctx, limit-len(out.Letters)); err != nil {
			return nil, err
		}
		for i := range items {
			letter, err := dl.decode(ctx, &items[i])
			if err != nil {
				return nil, err
			}
			if letter == nil {
				continue
			}
			if size += letter.SizeVT(); size > maxClaimBytes && len(out.Letters) > 0 {
				out.Next = out.Letters[len(out.Letters)-1].Id
				return out, nil
			}
			out.Letters = append(out.Letters, letter)
		}
	}
	if list.After != nil {
		out.Next = letterPosition(list.After)
	} else if m.After == "" {
		dl.checkCount(ctx, uint64(len(out.Letters))-elsewhere)
	}
	return out, nil
}

// awaitWritten waits for all shards of the queue to write their pending dead letters, and returns the total
// number of dead letters in the other shards.
func (dl *deadLetters) awaitWritten(ctx context.Context) (elsewhere uint64, err error) {
	if _, err := dl.count(ctx); err != nil {
		return 0, err
	}
	return dl.counter.countElsewhere(ctx)
}

// count waits briefly for this shard's pending dead letters to be written, and returns its number of dead letters.
func (dl *deadLetters) count(ctx context.Context) (uint64, error) {
	dl.q.mu.Lock()
	dl.submit() // those of the previous coordinator, if the queue has just been loaded
	dl.q.mu.Unlock()
	err := dl.job.await(ctx)
	dl.q.mu.Lock()
	defer dl.q.mu.Unlock()
	return dl.q.state.Dead, err
}

// decode decodes a stored dead letter. It returns nil if the letter was already redriven or discarded.
func (dl *deadLetters) decode(ctx context.Context, stored *kv.KeyValue) (*quirev1.DeadLetter, error) {
	letter := &quirev1.DeadLetter{}
	if err := decodeStored(stored.Value, letter); err != nil {
		return nil, err
	}
	if there, err := loadOverflow(ctx, dl.q.letters, stored.Key, stored.Value, letter.Record); !there || err != nil {
		return nil, err
	}
	letter.Id, letter.Record.Id = letterID(stored), dl.q.recordID(placeOf(stored.Key), letter.Record)
	return letter, nil
}

// checkCount recounts the dead letters if a complete listing disagrees with this shard's count. The listing itself may be outdated.
func (dl *deadLetters) checkCount(ctx context.Context, listed uint64) {
	dl.q.mu.Lock()
	agrees := dl.q.state.Dead == listed
	dl.q.mu.Unlock()
	if !agrees {
		_ = dl.counter.recount(ctx) // after a failure, it is repeated in the background
	}
}

// ensureDurable waits until the queue's durable state no longer lists the given records as waiting to be dead-lettered.
// Their dead letters must not be deleted before that, or the next coordinator would write them again. It returns a
// retryable error if one is still being written.
func (dl *deadLetters) ensureDurable(ctx context.Context, ids []string) error {
	if err := dl.finishHeld(ctx, ids); err != nil {
		return err
	}
	return dl.q.saveAfter(ctx, func() error {
		for _, id := range ids {
			if key, ok := dl.q.keys.letterOfID(id); ok && dl.q.state.IsDying(placeOf(key)) {
				return status.New(status.Unavailable, "dead letter %s is still being written", id)
			}
		}
		return nil
	})
}

// finishHeld finishes dead-lettering the records with the given IDs that are waiting for storage quota
// although an earlier coordinator has already stored their dead letters. This needs no extra space, and without
// it those dead letters could not be discarded.
func (dl *deadLetters) finishHeld(ctx context.Context, ids []string) error {
	for _, id := range ids {
		key, ok := dl.q.keys.letterOfID(id)
		if !ok {
			continue
		}
		p := placeOf(key)
		if !dl.job.holds(p) {
			continue
		}
		if v, err := dl.q.letters.Get(ctx, key); err != nil {
			return err
		} else if v.Found {
			dl.job.moveWithoutQuota(p)
		}
	}
	return nil
}
