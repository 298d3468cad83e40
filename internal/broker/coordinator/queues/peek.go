package queues

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// peeker lists a queue's leased and delayed records without changing them.
type peeker struct {
	q        *instance
	payloads *payloads
}

// peekPosition is the position in a paged listing of a queue's leased or delayed records. The listing first
// covers the records that each shard of the queue tracks in memory, and then the store of delayed records (the
// schedule).
type peekPosition struct {
	// source is the number of the queue shard being listed, or the constant inSchedule while the store of
	// delayed records is being listed.
	source int
	// due and place are the delivery time and log location of the last record that was listed. due is set only
	// for records from the store of delayed records.
	due   uint64
	place keyindex.Place
}

const inSchedule = rq.MaxParts

func (p peekPosition) encode() string {
	b := binary.BigEndian.AppendUint64([]byte{byte(p.source)}, p.due)
	return "p" + base64.RawURLEncoding.EncodeToString(appendPlace(b, p.place))
}

func decodePeekPosition(token string) (p peekPosition, err error) {
	if token == "" {
		return p, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(token[1:])
	if err != nil || token[0] != 'p' || len(b) != 1+dueSize+placeSize || b[0] > inSchedule {
		return p, coord.PageTokenError(token)
	}
	return peekPosition{int(b[0]), uint64(dueOf(b)), placeOf(b)}, nil
}

// peek returns a page of a queue's leased or delayed records. If the page belongs to another shard of the
// queue, the first shard forwards the request there.
func (pk *peeker) peek(ctx context.Context, m *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	at, err := decodePeekPosition(m.After)
	switch {
	case err != nil:
		return nil, err
	case at.source == inSchedule:
		return pk.peekSchedule(ctx, at, coord.PageLimit(m.Limit))
	case at.source == q.state.Number:
		return pk.peekOpen(ctx, at, m.Delayed, coord.PageLimit(m.Limit))
	case q.state.Number > 0 || at.source >= q.state.Of:
		return nil, coord.PageTokenError(m.After)
	}
	res, err := q.svc.callPart(ctx, q.own.Target, rq.Part{Number: at.source, Of: q.state.Of}, wire.TypePeekQueueRequest, m)
	if err != nil {
		return nil, err
	}
	return res.(*quirev1.PeekQueueResponse), nil
}

// peekOpen returns a page of the leased or delayed records that this queue shard tracks in memory.
func (pk *peeker) peekOpen(ctx context.Context, at peekPosition, delayed bool, limit int) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	q.mu.Lock()
	all := q.state.Peek(q.now(), delayed, at.place)
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	places := make([]keyindex.Place, min(len(all), limit))
	for i := range places {
		places[i] = all[i].Place
	}
	records, err := pk.payloads.read(ctx, places, statestore.PageBytes)
	if err != nil {
		return nil, err
	}
	out := &quirev1.PeekQueueResponse{}
	for i, r := range records {
		if at.place = places[i]; r != nil {
			r.Attempt, r.Id = all[i].Attempts, q.recordID(places[i], r)
			out.Records = append(out.Records, &quirev1.PeekedRecord{Record: r, UntilUs: q.wallClockMicros(all[i].Until), Consumer: all[i].Consumer})
		}
	}
	switch {
	case len(records) < len(all):
		out.Next = at.encode()
	case at.source+1 < q.state.Of:
		out.Next = peekPosition{source: at.source + 1}.encode()
	case delayed:
		out.Next = peekPosition{source: inSchedule}.encode()
	}
	return out, nil
}

// peekSchedule returns a page of the queue's records in the store of delayed records that are not due yet,
// earliest first. It covers all shards.
func (pk *peeker) peekSchedule(ctx context.Context, at peekPosition, limit int) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	schedule, err := q.b.StateStore(ctx, scheduleTopic)
	if err != nil {
		return nil, err
	}
	if now := uint64(q.b.Now()); at.due < now {
		at = peekPosition{source: inSchedule, due: now}
	}
	prefix, trimmed := q.keys.schedulePrefix(), q.b.TrimFilter(q.topic)
	list := statestore.Pages{Store: schedule, Prefix: prefix, After: appendPlace(binary.BigEndian.AppendUint64(slices.Clip(prefix), at.due), at.place)}
	out := &quirev1.PeekQueueResponse{}
	for size, more := 0, true; more; {
		// Read one extra record to find out whether another page follows.
		items, hasNext, err := list.Next(ctx, limit+1-len(out.Records))
		if err != nil {
			return nil, err
		}
		more = hasNext
		for _, item := range ownGeneration(prefix, items) {
			if trimmed != nil && trimmed(placeOf(item.Key)) {
				continue
			}
			r := &quirev1.QueueRecord{}
			if err := decodeStored(item.Value, r); err != nil {
				return nil, err
			}
			if there, err := loadOverflow(ctx, schedule, item.Key, item.Value, r); err != nil {
				return nil, err
			} else if !there {
				continue
			}
			if size += r.SizeVT(); len(out.Records) == limit || size > statestore.PageBytes && len(out.Records) > 0 {
				out.Next = at.encode()
				return out, nil
			}
			at.due, at.place = uint64(dueOf(item.Key)), placeOf(item.Key)
			// A stored delayed record reuses its Attempt field to identify the queue shard that owns it. Clear
			// the field for the client.
			r.Attempt, r.Id = 0, q.recordID(at.place, r)
			out.Records = append(out.Records, &quirev1.PeekedRecord{Record: r, UntilUs: int64(at.due)})
		}
	}
	return out, nil
}
