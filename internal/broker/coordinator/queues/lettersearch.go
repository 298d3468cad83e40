package queues

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Dead letters are stored by their location in the log, so listing them by time takes a scan of all of them (decision 120). A
// scan selects a window: the positions of the next Config.MaxSortedLetters matching letters. Pages are served from the window,
// and the page after its end starts the next scan. A request that cannot finish the scan returns an empty page.
//
// Between requests, the broker keeps the scan in letterSearches. That only saves work: a page token has everything that is
// needed to start the scan again, also on another broker.

// scannedWindows limits the dead letters that one request scans, as a multiple of the window's size. deadScanTime applies too.
const scannedWindows = 4

// searchPosition is the page token of a search.
type searchPosition struct {
	// began is the time of the first request. It keeps a search from using the window of an earlier one, which lacks new letters.
	began ident.Timestamp
	// since and until are those of the first request, because a client may give them as ages. until is 0 if there is no limit.
	since, until ident.Timestamp
	// after is the last letter that was listed, or nil.
	after *rq.LetterRef
}

func (p searchPosition) encode() string {
	var b []byte
	for _, t := range []ident.Timestamp{p.began, p.since, p.until} {
		b = binary.BigEndian.AppendUint64(b, uint64(t))
	}
	if p.after != nil {
		b = appendPlace(binary.BigEndian.AppendUint64(b, uint64(p.after.Died)), p.after.Place)
	}
	return "t" + base64.RawURLEncoding.EncodeToString(b)
}

func decodeSearchPosition(token string) (p searchPosition, err error) {
	b, err := base64.RawURLEncoding.DecodeString(token[1:])
	if err != nil || token[0] != 't' || len(b) != 3*dueSize && len(b) != 4*dueSize+placeSize {
		return p, coord.PageTokenError(token)
	}
	timeAt := func(i int) ident.Timestamp { return ident.Timestamp(binary.BigEndian.Uint64(b[i*dueSize:])) }
	if p = (searchPosition{began: timeAt(0), since: timeAt(1), until: timeAt(2)}); len(b) > 3*dueSize {
		p.after = &rq.LetterRef{Died: timeAt(3), Place: placeOf(b)}
	}
	return p, nil
}

// letterFilter selects dead letters and their order.
type letterFilter struct {
	newestFirst  bool
	text         string
	since, until ident.Timestamp
}

// startSearch returns the position of a search's first page.
func (dl *deadLetters) startSearch(ctx context.Context, m *quirev1.ListDeadLettersRequest) (searchPosition, error) {
	if m.UntilUs != 0 && m.UntilUs <= m.SinceUs {
		return searchPosition{}, status.New(status.InvalidArgument, "the time range is empty: since must be before until")
	}
	_, err := dl.awaitWritten(ctx)
	return searchPosition{began: dl.q.b.Now(), since: ident.Timestamp(m.SinceUs), until: ident.Timestamp(m.UntilUs)}, err
}

// search returns a page of the dead letters that match m, in time order.
func (dl *deadLetters) search(ctx context.Context, m *quirev1.ListDeadLettersRequest) (*quirev1.ListDeadLettersResponse, error) {
	q := dl.q
	if _, known := quirev1.ListDeadLettersRequest_Order_name[int32(m.Order)]; !known {
		return nil, status.New(status.InvalidArgument, "unknown order %d", m.Order)
	}
	contains, err := logreader.ValueSearch{Text: m.Search, IgnoreCase: true}.Matcher()
	if err != nil {
		return nil, err
	}
	var at searchPosition
	if m.After != "" {
		at, err = decodeSearchPosition(m.After)
	} else {
		at, err = dl.startSearch(ctx, m)
	}
	if err != nil {
		return nil, err
	}
	filter := letterFilter{m.Order == quirev1.ListDeadLettersRequest_ORDER_NEWEST, string(m.Search), at.since, at.until}
	id, s := searchID{string(q.key), at.began, filter}, newLetterScan()
	if m.After != "" {
		s = q.svc.searches.find(id, s)
	}
	if err := s.lock(ctx); err != nil {
		return nil, err
	}
	defer s.unlock()
	if s.window == nil || !s.window.Covers(at.after) {
		s.restart(rq.NewLetterWindow(filter.newestFirst, at.after, q.svc.cfg.MaxSortedLetters))
	}
	if err := dl.advanceScan(ctx, s, filter, contains); err != nil {
		return nil, err
	}
	if !s.finished {
		if !q.svc.searches.keep(id, s) {
			return nil, status.New(status.Overloaded, "this broker is already searching the dead letters of %d large queues: try again later", maxKeptSearches)
		}
		return &quirev1.ListDeadLettersResponse{Next: at.encode(), Scanned: s.scanned}, nil
	}
	out, err := dl.readPage(ctx, s.window, at, coord.PageLimit(m.Limit))
	if err == nil && out.Next != "" {
		q.svc.searches.keep(id, s)
	} else if err == nil {
		q.svc.searches.forget(id)
	}
	return out, err
}

// advanceScan offers more of the stored letters to the scan's window, unless the scan is finished.
func (dl *deadLetters) advanceScan(ctx context.Context, s *letterScan, filter letterFilter, contains func([]byte) bool) error {
	q, began := dl.q, time.Now()
	list := statestore.Pages{Store: q.letters, Prefix: letterPrefix(q.key), After: s.after}
	for left := scannedWindows * q.svc.cfg.MaxSortedLetters; !s.finished && left > 0; {
		items, more, err := list.Next(ctx, left)
		if err != nil {
			return err
		}
		for i := range items {
			if err := dl.offer(ctx, s.window, &items[i], filter, contains); err != nil {
				return err
			}
			s.after, s.scanned, left = items[i].Key, s.scanned+1, left-1
			if hasOverflow(items[i].Value) && time.Since(began) >= deadScanTime { // each such letter takes a read of its own
				return nil
			}
		}
		if s.after, s.finished = list.After, !more; s.finished {
			s.window.Finish()
		}
		if time.Since(began) >= deadScanTime {
			break
		}
	}
	return nil
}

// offer adds a stored letter to the window if it matches. A damaged letter counts as the oldest, and has no text.
func (dl *deadLetters) offer(ctx context.Context, w *rq.LetterWindow, stored *kv.KeyValue, filter letterFilter, contains func([]byte) bool) error {
	letter := &quirev1.DeadLetter{}
	if decodeStored(stored.Value, letter) != nil || letter.Record == nil {
		letter = &quirev1.DeadLetter{Record: &quirev1.QueueRecord{}}
	}
	r, ref := letter.Record, rq.LetterRef{Died: ident.Timestamp(letter.DiedUs), Place: placeOf(stored.Key)}
	if ref.Died < filter.since || filter.until != 0 && ref.Died >= filter.until || !w.Wants(ref) {
		return nil
	}
	if filter.text != "" && !contains([]byte(letter.Reason)) && !contains(r.Key) {
		if there, err := loadOverflow(ctx, dl.q.letters, stored.Key, stored.Value, r); !there || err != nil || !contains(r.Value) {
			return err
		}
	}
	w.Add(ref)
	return nil
}

// readPage returns the next letters of a finished window. It skips those that have been redriven or discarded since the scan.
func (dl *deadLetters) readPage(ctx context.Context, w *rq.LetterWindow, at searchPosition, limit int) (*quirev1.ListDeadLettersResponse, error) {
	out, size, began := &quirev1.ListDeadLettersResponse{}, 0, time.Now()
	refs, more := w.After(at.after)
	for ; len(refs) > 0 && len(out.Letters) < limit && time.Since(began) < deadScanTime; refs = refs[1:] {
		letter, err := dl.find(ctx, refs[0].Place)
		if status.CodeOf(err) == status.DataCorrupt && refs[0].Died == 0 {
			letter, err = dl.damaged(ctx, refs[0])
		}
		if err != nil {
			return nil, err
		}
		if letter != nil && letter.DiedUs == int64(refs[0].Died) {
			if size += letter.SizeVT(); size > maxClaimBytes && len(out.Letters) > 0 {
				break
			}
			out.Letters = append(out.Letters, letter)
		}
		at.after = new(refs[0])
	}
	if more || len(refs) > 0 {
		out.Next = at.encode()
	}
	return out, nil
}

// damaged returns a stand-in for a letter that cannot be decoded, so that a listing shows it and continues.
func (dl *deadLetters) damaged(ctx context.Context, ref rq.LetterRef) (*quirev1.DeadLetter, error) {
	key := dl.q.keys.letter(ref.Place)
	v, err := dl.q.letters.Get(ctx, key)
	if v.Key = key; err != nil || !v.Found {
		return nil, err
	}
	return &quirev1.DeadLetter{Id: letterID(&v), Record: &quirev1.QueueRecord{}, Reason: "the dead letter is damaged, and can only be discarded"}, nil
}
