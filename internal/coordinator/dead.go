package coordinator

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/peer/peerpb"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// deadTopic is where the dead letters of all queues lie: each is the value of a key, which is
// that of its queue with the length of that in front, and where the record stood (Q2).
const deadTopic = "_quire.dead"

// placeSize is that of a place in a key.
const placeSize = 16

// queuePrefix is that of the keys of a queue's dead letters and of its schedule.
func queuePrefix(key []byte) []byte {
	return append([]byte{byte(len(key) - 1 - len(ident.TopicID{}))}, key...)
}

func (q *queue) deadKey(p keytable.Place) []byte {
	b := binary.BigEndian.AppendUint64(queuePrefix(q.key), uint64(p.Range))
	return binary.BigEndian.AppendUint64(b, uint64(p.Offset))
}

// letterID is what a user knows of a dead letter's key.
func letterID(key []byte) string {
	return "d" + base64.RawURLEncoding.EncodeToString(key[len(key)-placeSize:])
}

func (q *queue) letterKey(id string) ([]byte, bool) {
	if id == "" || id[0] != 'd' {
		return nil, false
	}
	place, err := base64.RawURLEncoding.DecodeString(id[1:])
	return append(queuePrefix(q.key), place...), err == nil && len(place) == placeSize
}

// bury makes dead letters of the records that were given up, if there are any. The caller has the lock.
func (q *queue) bury() { q.run(&q.burial, q.state.Dying()) }

// write makes dead letters of the first ones of some records, and takes them out of the schedule if they
// are there. To do that twice does no harm: they stay open until the first time is known to be durable.
func (q *queue) write(places []keytable.Place) (int, error) {
	records, err := q.bodies(q.c.ctx, places, errandBytes)
	if err != nil {
		return 0, err
	}
	places = places[:len(records)]
	letters := make([]quirev1.DeadLetter, len(records))
	q.mu.Lock()
	for i, r := range records {
		if r != nil {
			r.Attempt = q.state.Attempts(places[i])
			letters[i] = quirev1.DeadLetter{Record: r, DiedUs: int64(q.c.b.Now()), Reason: q.state.Reason(places[i])}
		}
	}
	q.mu.Unlock()
	var values, changes []keys.Change
	var later []keytable.Place
	for i, r := range records {
		if r == nil {
			continue
		}
		ok, err := q.pack(q.deadKey(places[i]), &letters[i], r, &values, &changes)
		if err != nil {
			return 0, err
		}
		if !ok {
			later = append(later, places[i])
		}
	}
	scheduled := q.leave(places, later)
	dead, err := q.c.b.Ledger(q.c.ctx, deadTopic)
	if err != nil {
		return 0, err
	}
	if err := dead.Write(values...); err != nil {
		return 0, err
	}
	if err := dead.Write(changes...); err != nil {
		return 0, err
	}
	if err := q.settled(q.c.ctx, scheduled); err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.burial.later = append(q.burial.later, later...)
	for i, p := range places {
		switch {
		case records[i] == nil:
			q.miss(p)
		case slices.Contains(later, p):
		case q.state.Buried(p):
			q.c.records.WithLabelValues("dead").Inc()
		}
	}
	return len(places), nil
}

// leave says that records are on their way out of the schedule, but not those that have to wait, and
// gives their keys there.
func (q *queue) leave(places, later []keytable.Place) (keys [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range places {
		if due := q.state.Due(p); due > 0 && !slices.Contains(later, p) {
			q.leaving[p] = due
			keys = append(keys, q.dueKey(due, p))
		}
	}
	return keys
}

// listDead gives a page of the dead letters, oldest range first. What was given up before the first page
// was asked for is there, unless it cannot be written.
func (q *queue) listDead(ctx context.Context, m *quirev1.ListDeadLettersRequest) (*quirev1.ListDeadLettersResponse, error) {
	const few, most = 100, 1000
	limit := int(min(m.Limit, most))
	if limit == 0 {
		limit = few
	}
	var after []byte
	var elsewhere uint64
	var err error
	if m.After != "" {
		key, ok := q.letterKey(m.After)
		if !ok {
			return nil, status.New(status.InvalidArgument, "%q is not the id of a dead letter", m.After)
		}
		after = key
	} else if elsewhere, err = q.awaitLetters(ctx); err != nil {
		return nil, err
	}
	dead, err := q.c.b.Ledger(ctx, deadTopic)
	if err != nil {
		return nil, err
	}
	list := pages{ledger: dead, prefix: queuePrefix(q.key), after: after}
	out := &quirev1.ListDeadLettersResponse{}
	for size, more := 0, true; more && len(out.Letters) < limit; {
		var items []keys.KeyValue
		if items, more, err = list.next(ctx, limit-len(out.Letters)); err != nil {
			return nil, err
		}
		for i := range items {
			letter, err := q.letter(ctx, dead, &items[i])
			if err != nil {
				return nil, err
			}
			if letter == nil {
				continue
			}
			if size += letter.SizeVT(); size > claimBytes && len(out.Letters) > 0 {
				out.Next = out.Letters[len(out.Letters)-1].Id
				return out, nil
			}
			out.Letters = append(out.Letters, letter)
		}
	}
	if list.after != nil {
		out.Next = letterID(list.after)
	} else if m.After == "" {
		q.counted(uint64(len(out.Letters)) - elsewhere)
	}
	return out, nil
}

// awaitLetters returns when all parts have written the dead letters that wait. It says how many the other parts
// have counted.
func (q *queue) awaitLetters(ctx context.Context) (elsewhere uint64, err error) {
	if err := q.reached(ctx, &q.burial); err != nil {
		return 0, err
	}
	others, err := q.askOthers(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_COUNT_DEAD))
	for _, other := range others {
		elsewhere += other.GetDead()
	}
	return elsewhere, err
}

// letter reads a dead letter, which is nil if it was settled before.
func (q *queue) letter(ctx context.Context, dead *ledger.Ledger, stored *keys.KeyValue) (*quirev1.DeadLetter, error) {
	letter := &quirev1.DeadLetter{}
	if err := unpack(stored.Value, letter); err != nil {
		return nil, err
	}
	if there, err := complement(ctx, dead, stored.Key, stored.Value, letter.Record); !there || err != nil {
		return nil, err
	}
	letter.Id, letter.Record.Id = letterID(stored.Key), q.recordID(placeOf(stored.Key), letter.Record)
	return letter, nil
}

// counted notes how many dead letters this part has to count, when all were seen.
func (q *queue) counted(n uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.state.Dead != n {
		q.state.Dead, q.unsaved = n, true
	}
}

// settleDead redrives or discards dead letters.
func (q *queue) settleDead(ctx context.Context, m *quirev1.SettleDeadLettersRequest) (*quirev1.SettleDeadLettersResponse, error) {
	if len(m.Ids) == 0 || len(m.Ids) > maxClaim {
		return nil, status.New(status.InvalidArgument, "%d dead letters, at least 1 and at most %d", len(m.Ids), maxClaim)
	}
	dead, err := q.c.b.Ledger(ctx, deadTopic)
	if err != nil {
		return nil, err
	}
	if err := q.buried(ctx, m.Ids); err != nil {
		return nil, err
	}
	release := q.partRequest(peerpb.QueuePartRequest_KIND_RELEASE_DEAD)
	release.DeadLetters = m.Ids
	if _, err := q.askOthers(ctx, release); err != nil {
		return nil, err
	}
	out := &quirev1.SettleDeadLettersResponse{}
	for i, id := range m.Ids {
		key, ok := q.letterKey(id)
		if ok {
			ok, err = q.settleLetter(ctx, dead, key, m.Redrive)
		}
		if err != nil {
			return nil, err
		}
		if !ok {
			out.Unknown = append(out.Unknown, uint32(i))
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.DeadSettled(uint64(len(m.Ids) - len(out.Unknown)))
	q.unsaved = true
	return out, nil
}

// buried returns when it is durable that dead letters are not in the queue as well: whoever
// coordinates next would write them again if they were settled before.
func (q *queue) buried(ctx context.Context, ids []string) error {
	q.mu.Lock()
	for _, id := range ids {
		if key, ok := q.letterKey(id); ok && q.state.Has(placeOf(key)) {
			q.mu.Unlock()
			return status.New(status.Unavailable, "dead letter %s is being written", id)
		}
	}
	done := q.save()
	q.mu.Unlock()
	return q.saved(ctx, done)
}

// settleLetter says false if there is no such letter.
func (q *queue) settleLetter(ctx context.Context, dead *ledger.Ledger, key []byte, redrive bool) (bool, error) {
	v, err := dead.Get(ctx, key)
	if err != nil || !v.Found {
		return false, err
	}
	if redrive {
		v.Key = key
		letter, err := q.letter(ctx, dead, &v)
		if err == nil && letter != nil {
			err = q.redrive(ctx, key, letter.Record)
		}
		if letter == nil || err != nil {
			return false, err
		}
	}
	if isApart(v.Value) {
		if err := dead.Delete(ctx, apartKey(key)); err != nil {
			return false, err
		}
	}
	return true, dead.Delete(ctx, key)
}

// redrive appends a record again, as a producer that is named by its dead letter: to do that
// twice appends it once.
func (q *queue) redrive(ctx context.Context, key []byte, r *quirev1.QueueRecord) error {
	as := batch.Producer{ID: producers.ChosenID(xxh3.Hash128(key).Bytes()), Session: 1, First: 1, KeyRange: keyspace.Full()}
	again := batch.Record{Key: r.Key, Value: r.Value, Time: ident.Timestamp(r.TimeUs), Sequence: 1}
	for _, h := range r.Headers {
		if h.Key != record.MessageIDHeader { // the topic knows that message, and would not take it again
			again.Headers = append(again.Headers, record.Header{Key: strings.ToValidUTF8(h.Key, "\uFFFD"), Value: h.Value})
		}
	}
	b := batch.NewBuilder(batch.Options{Producer: &as})
	if err := b.Add(&again); err != nil {
		return err
	}
	done := make(chan error, 1)
	q.c.b.Produce(topics.ProduceRequest{Topic: q.topic, Batch: b.Finish()}, func(_ leader.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return status.New(status.Unknown, "it is not known whether the record is appended again")
	}
}
