package queues

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// peeker lists a queue's jobs by their state, without changing them. For each shard, a listing covers the open records, then
// the runs, and then the unread part of the log. A job that moves between these meanwhile may be missed or repeated.
type peeker struct {
	q        *instance
	inbox    *inbox
	payloads *payloads
	runs     *runStore
}

// peekPosition is the position in a paged listing of a queue's jobs.
type peekPosition struct {
	// source is the number of the shard whose memory is being listed, inRuns or inLog plus that number, or inSchedule.
	source int
	// due and place are the delivery time and log location of the last record that was listed. due is set only
	// for records on disk. In runs, the offset is the next sequence number instead.
	due   uint64
	place keyindex.Place
	// cursor is the position in the log. It is empty for the queue's own.
	cursor string
}

const (
	// inSchedule is the last source of older releases, which listed the inbox.
	inSchedule = rq.MaxParts
	inRuns     = 2 * rq.MaxParts
	inLog      = 3 * rq.MaxParts
)

// shard returns the number of the shard that serves p.
func (p peekPosition) shard() int { return p.source % rq.MaxParts }

func (p peekPosition) encode() string {
	b := binary.BigEndian.AppendUint64([]byte{byte(p.source)}, p.due)
	return "p" + base64.RawURLEncoding.EncodeToString(appendPlace(b, p.place)) + p.cursor
}

func decodePeekPosition(token string) (p peekPosition, err error) {
	if token == "" {
		return p, nil
	}
	const size = 1 + dueSize + placeSize
	end := min(1+base64.RawURLEncoding.EncodedLen(size), len(token))
	b, err := base64.RawURLEncoding.DecodeString(token[1:end])
	if err != nil || token[0] != 'p' || len(b) != size || b[0] > inSchedule && b[0] < inRuns || b[0] >= inLog+rq.MaxParts ||
		b[0] < inLog && end < len(token) {
		return p, coord.PageTokenError(token)
	}
	return peekPosition{int(b[0]), uint64(dueOf(b)), placeOf(b), token[end:]}, nil
}

// peekQuery is a request for one page.
type peekQuery struct {
	at    peekPosition
	want  rq.Class
	limit int
	// timedOnly is set for a request without a state. It lists the jobs whose lease or delay has an end that is still to come,
	// and does not read the log.
	timedOnly bool
}

func parsePeek(m *quirev1.PeekQueueRequest) (pq peekQuery, err error) {
	switch m.State {
	case quirev1.JobListState_JOB_LIST_STATE_UNSPECIFIED:
		if pq.want, pq.timedOnly = rq.ClassLeased, true; m.Delayed {
			pq.want = rq.ClassDelayed | rq.ClassRetrying
		}
	case quirev1.JobListState_JOB_LIST_STATE_READY:
		pq.want = rq.ClassReady
	case quirev1.JobListState_JOB_LIST_STATE_LEASED:
		pq.want = rq.ClassLeased
	case quirev1.JobListState_JOB_LIST_STATE_DELAYED:
		pq.want = rq.ClassDelayed
	case quirev1.JobListState_JOB_LIST_STATE_RETRYING:
		pq.want = rq.ClassRetrying
	case quirev1.JobListState_JOB_LIST_STATE_BLOCKED:
		pq.want = rq.ClassBlocked
	default:
		return pq, status.New(status.InvalidArgument, "unknown job state %d", m.State)
	}
	if m.Delayed && !pq.timedOnly {
		return pq, status.New(status.InvalidArgument, "set either state or delayed")
	}
	pq.limit = coord.PageLimit(m.Limit)
	pq.at, err = decodePeekPosition(m.After)
	return pq, err
}

// peek returns a page of a queue's jobs. If the page belongs to another shard of the queue, the first shard forwards the
// request there.
func (pk *peeker) peek(ctx context.Context, m *quirev1.PeekQueueRequest) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	pq, err := parsePeek(m)
	switch at := pq.at; {
	case err != nil:
		return nil, err
	case at.source == inSchedule:
		return &quirev1.PeekQueueResponse{}, nil
	case at.source == q.state.Number:
		return pk.peekOpen(ctx, pq)
	case at.source == inRuns+q.state.Number:
		return pk.peekRuns(ctx, pq)
	case at.source == inLog+q.state.Number:
		return pk.peekLog(ctx, pq)
	case q.state.Number > 0 || at.shard() >= q.state.Of:
		return nil, coord.PageTokenError(m.After)
	}
	res, err := q.svc.callPart(ctx, q.own.Target, rq.Part{Number: pq.at.shard(), Of: q.state.Of}, wire.TypePeekQueueRequest, m)
	if err != nil {
		return nil, err
	}
	return res.(*quirev1.PeekQueueResponse), nil
}

// nextSource returns the token of the next source that may have jobs for pq, or "" if there is none.
func (pk *peeker) nextSource(pq peekQuery) string {
	pk.q.mu.Lock()
	defer pk.q.mu.Unlock()
	s := pk.q.state
	unread := pq.want.Overlaps(rq.ClassReady|rq.ClassDelayed) || pq.want.Overlaps(rq.ClassBlocked) && s.Ordered
	switch {
	case pq.at.source < inRuns && rq.MayHaveParked(s.Schedule.Manifest(), pq.want):
		return peekPosition{source: inRuns + s.Number}.encode()
	case pq.at.source < inLog && unread && !pq.timedOnly:
		return peekPosition{source: inLog + s.Number}.encode()
	case s.Number+1 < s.Of:
		return peekPosition{source: s.Number + 1}.encode()
	}
	return ""
}

// peekOpen returns a page of the jobs that this shard tracks in memory.
func (pk *peeker) peekOpen(ctx context.Context, pq peekQuery) (*quirev1.PeekQueueResponse, error) {
	q := pk.q
	all, err := pk.selectOpen(ctx, pq)
	if err != nil {
		return nil, err
	}
	places := make([]keyindex.Place, min(len(all), pq.limit))
	for i := range places {
		places[i] = all[i].Place
	}
	records, unreadable, err := pk.read(ctx, places)
	if err != nil {
		return nil, err
	}
	out := &quirev1.PeekQueueResponse{}
	for i, r := range records {
		if pq.at.place = places[i]; r == nil {
			continue
		}
		if r.Attempt, r.Errors = all[i].Attempts, joinErrors(r.Errors, all[i].Errors); unreadable[i] == "" {
			r.Id = q.recordID(places[i], r)
		}
		out.Records = append(out.Records, &quirev1.PeekedRecord{
			Record: r, UntilUs: int64(all[i].Until), Consumer: all[i].Consumer, Unreadable: unreadable[i],
		})
	}
	if out.Next = pq.at.encode(); len(records) == len(all) {
		out.Next = pk.nextSource(pq)
	}
	return out, nil
}

// selectOpen returns the open records that remain to be listed.
func (pk *peeker) selectOpen(ctx context.Context, pq peekQuery) (_ []rq.PeekedRecord, err error) {
	q := pk.q
	if pq.want.Overlaps(rq.ClassReady | rq.ClassDelayed) {
		err = pk.inbox.awaitDelayed(ctx)
	}
	if err == nil && pq.want.Overlaps(rq.ClassDue) && pq.at.place == (keyindex.Place{}) {
		err = pk.inbox.awaitRedriven(ctx)
	}
	if err != nil {
		return nil, err
	}
	q.mu.Lock()
	now := q.b.Now()
	all := q.state.Peek(q.now(), now, pq.want, pq.at.place)
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	if pq.timedOnly {
		return slices.DeleteFunc(all, func(r rq.PeekedRecord) bool { return r.Until <= now }), nil
	}
	if !slices.ContainsFunc(all, func(r rq.PeekedRecord) bool { return r.Check != nil }) {
		return all, nil
	}
	err = pk.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) error {
		all = slices.DeleteFunc(all, func(r rq.PeekedRecord) bool {
			return r.Check != nil && r.Check.IsHeld(m, src) != (pq.want == rq.ClassBlocked)
		})
		return nil
	})
	return all, err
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

// maxPeekedEntries limits the entries of runs that one page of a listing reads.
const maxPeekedEntries = 50_000

// peekRuns returns a page of this shard's jobs in runs, by their due times.
func (pk *peeker) peekRuns(ctx context.Context, pq peekQuery) (*quirev1.PeekQueueResponse, error) {
	q, now := pk.q, pk.q.b.Now()
	from := schedule.Position{Due: ident.Timestamp(pq.at.due), Seq: uint64(pq.at.place.Offset)}
	if from.Due <= now && !pq.want.Overlaps(rq.ClassDue) {
		from = schedule.Position{Due: now + 1}
	}
	out, trimmed, size := &quirev1.PeekQueueResponse{Next: pk.nextSource(pq)}, q.b.TrimFilter(q.topic), 0
	err := pk.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) (failed error) {
		seen := 0
		err := m.List(src, from, func(item schedule.Item) bool {
			if pq.want == rq.ClassReady && item.Due > now {
				return false
			}
			// Skipped jobs count too, because no job is recalled while the listing runs.
			if seen++; len(out.Records) == pq.limit || size+int(item.Size) > statestore.PageBytes && size > 0 || seen > maxPeekedEntries {
				out.Next = peekPosition{source: pq.at.source, due: uint64(item.Due), place: keyindex.Place{Offset: ident.Offset(item.Seq)}}.encode()
				return false
			}
			class := rq.ClassOfParked(&item.Entry, now)
			if !class.Overlaps(pq.want) || trimmed != nil && trimmed(item.Place) && !item.Redriven {
				return true
			}
			var p *quirev1.PeekedRecord
			if p, failed = pk.readParked(ctx, src, &item); p != nil {
				if !class.Overlaps(rq.ClassDue) {
					p.UntilUs = int64(item.Due)
				}
				out.Records, size = append(out.Records, p), size+p.SizeVT()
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

// readParked returns a job in a run, or nil if its record no longer exists.
func (pk *peeker) readParked(ctx context.Context, src schedule.Source, item *schedule.Item) (_ *quirev1.PeekedRecord, err error) {
	p := &quirev1.PeekedRecord{}
	if p.Record, err = readItem(src, item); p.Record == nil && err == nil { // it was parked while the log could not be read
		records, unreadable, err := pk.read(ctx, []keyindex.Place{item.Place})
		if err != nil {
			return nil, err
		}
		p.Record, p.Unreadable = records[0], unreadable[0]
	}
	if p.Record == nil {
		return nil, err
	}
	if p.Record.Attempt = item.Attempts; p.Unreadable == "" {
		p.Record.Id = pk.q.recordID(item.Place, p.Record)
	}
	return p, nil
}
