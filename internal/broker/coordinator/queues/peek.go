package queues

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// peeker lists a queue's leased and delayed records without changing them.
type peeker struct {
	q        *instance
	inbox    *inbox
	payloads *payloads
	runs     *runStore
}

// peekPosition is the position in a paged listing of a queue's leased or delayed records. For each shard, the
// listing covers the records in memory and then those in runs.
type peekPosition struct {
	// source is the number of the shard whose memory is being listed, inRuns plus that number for its runs, or inSchedule.
	source int
	// due and place are the delivery time and log location of the last record that was listed. due is set only
	// for records on disk. In runs, the offset is the next sequence number instead.
	due   uint64
	place keyindex.Place
}

const (
	// inSchedule is the last source of older releases, which listed the inbox.
	inSchedule = rq.MaxParts
	inRuns     = 2 * rq.MaxParts
)

// shard returns the number of the shard that serves p.
func (p peekPosition) shard() int { return p.source % rq.MaxParts }

func (p peekPosition) encode() string {
	b := binary.BigEndian.AppendUint64([]byte{byte(p.source)}, p.due)
	return "p" + base64.RawURLEncoding.EncodeToString(appendPlace(b, p.place))
}

func decodePeekPosition(token string) (p peekPosition, err error) {
	if token == "" {
		return p, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(token[1:])
	if err != nil || token[0] != 'p' || len(b) != 1+dueSize+placeSize || b[0] > inSchedule && b[0]/rq.MaxParts != inRuns/rq.MaxParts {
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
		return &quirev1.PeekQueueResponse{}, nil
	case at.source == q.state.Number:
		return pk.peekOpen(ctx, at, m.Delayed, coord.PageLimit(m.Limit))
	case at.source == inRuns+q.state.Number:
		return pk.peekRuns(ctx, at, coord.PageLimit(m.Limit))
	case q.state.Number > 0 || at.shard() >= q.state.Of:
		return nil, coord.PageTokenError(m.After)
	}
	res, err := q.svc.callPart(ctx, q.own.Target, rq.Part{Number: at.shard(), Of: q.state.Of}, wire.TypePeekQueueRequest, m)
	if err != nil {
		return nil, err
	}
	return res.(*quirev1.PeekQueueResponse), nil
}

// peekOpen returns a page of the leased or delayed records that this queue shard tracks in memory.
func (pk *peeker) peekOpen(ctx context.Context, at peekPosition, delayed bool, limit int) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	if delayed {
		if err := pk.inbox.awaitDelayed(ctx); err != nil {
			return nil, err
		}
	}
	q.mu.Lock()
	all, hasRuns := q.state.Peek(q.now(), q.b.Now(), delayed, at.place), q.state.Schedule.Manifest().Runs() > 0
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	places := make([]keyindex.Place, min(len(all), limit))
	for i := range places {
		places[i] = all[i].Place
	}
	records, unreadable, err := pk.read(ctx, places)
	if err != nil {
		return nil, err
	}
	out := &quirev1.PeekQueueResponse{}
	for i, r := range records {
		if at.place = places[i]; r == nil {
			continue
		}
		if r.Attempt = all[i].Attempts; unreadable[i] == "" {
			r.Id = q.recordID(places[i], r)
		}
		out.Records = append(out.Records, &quirev1.PeekedRecord{
			Record: r, UntilUs: q.wallClockMicros(all[i].Until), Consumer: all[i].Consumer, Unreadable: unreadable[i],
		})
	}
	switch {
	case len(records) < len(all):
		out.Next = at.encode()
	case delayed && hasRuns:
		out.Next = peekPosition{source: inRuns + at.source}.encode()
	default:
		out.Next = pk.afterShard()
	}
	return out, nil
}

// read returns the first of the records, as many as fit in a page. One that cannot be read now is empty, and unreadable has
// the reason at its index.
func (pk *peeker) read(ctx context.Context, places []keyindex.Place) (records []*quirev1.QueueRecord, unreadable map[int]string, _ error) {
	unreadable = map[int]string{}
	for left := statestore.PageBytes; len(records) < len(places) && left > 0; {
		more, err := pk.payloads.outages.read(ctx, places[len(records):], left)
		if isUnreadable(err) {
			more, unreadable[len(records)] = []*quirev1.QueueRecord{{}}, coord.MessageOf(err)
		} else if err != nil {
			return nil, nil, err
		}
		for _, r := range more {
			records, left = append(records, r), left-r.SizeVT()
		}
	}
	return records, unreadable, nil
}

// afterShard returns the token of the page that follows those of this shard.
func (pk *peeker) afterShard() string {
	if s := pk.q.state; s.Number+1 < s.Of {
		return peekPosition{source: s.Number + 1}.encode()
	}
	return ""
}

// peekRuns returns a page of this shard's jobs in runs that are not due yet, earliest first.
func (pk *peeker) peekRuns(ctx context.Context, at peekPosition, limit int) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	from := schedule.Position{Due: ident.Timestamp(at.due), Seq: uint64(at.place.Offset)}
	if now := q.b.Now(); from.Due <= now {
		from = schedule.Position{Due: now + 1}
	}
	out, trimmed, size := &quirev1.PeekQueueResponse{Next: pk.afterShard()}, q.b.TrimFilter(q.topic), 0
	err := pk.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) (failed error) {
		seen := 0
		err := m.List(src, from, func(item schedule.Item) bool {
			// Skipped jobs count too, because no job is recalled while the listing runs.
			if seen++; len(out.Records) == limit || size+int(item.Size) > statestore.PageBytes && size > 0 || seen > maxPeekedEntries {
				out.Next = peekPosition{at.source, uint64(item.Due), keyindex.Place{Offset: ident.Offset(item.Seq)}}.encode()
				return false
			}
			if item.Kind == schedule.Blocked || trimmed != nil && trimmed(item.Place) && !item.Redriven {
				return true
			}
			var r *quirev1.QueueRecord
			if r, failed = readItem(src, &item); r != nil {
				r.Attempt, r.Id, size = item.Attempts, q.recordID(item.Place, r), size+int(item.Size)
				out.Records = append(out.Records, &quirev1.PeekedRecord{Record: r, UntilUs: int64(item.Due)})
			}
			return failed == nil
		})
		return cmp.Or(err, failed)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// maxPeekedEntries limits the entries of runs that one page of a listing reads.
const maxPeekedEntries = 50_000
