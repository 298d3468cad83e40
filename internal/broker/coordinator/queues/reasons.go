package queues

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// deadScanTime is how long one request scans dead letters before it responds with a cursor. There is no index of
// reasons, so that writing a dead letter stays a single write.
const deadScanTime = time.Second

// scan calls visit with successive pages of the dead letters that follow the given ID, for about deadScanTime.
// It returns the ID after which to continue, or "" at the end.
//
// The letters have no record values if those are stored separately. A damaged letter has only its ID.
func (dl *deadLetters) scan(ctx context.Context, after string, visit func([]*quirev1.DeadLetter) error) (next string, err error) {
	q := dl.q
	list := statestore.Pages{Store: q.letters, Prefix: letterPrefix(q.key)}
	if key, ok := q.keys.letterOfID(after); ok {
		list.After = key
	} else if after != "" {
		return "", coord.PageTokenError(after)
	}
	for began := time.Now(); ; {
		items, more, err := list.Next(ctx, maxClaim)
		if err != nil {
			return "", err
		}
		letters := make([]*quirev1.DeadLetter, len(items))
		for i := range items {
			letters[i] = &quirev1.DeadLetter{}
			if decodeStored(items[i].Value, letters[i]) != nil {
				letters[i] = &quirev1.DeadLetter{}
			}
			letters[i].Id = letterID(&items[i])
		}
		if err := visit(letters); err != nil || !more {
			return "", err
		}
		if time.Since(began) >= deadScanTime {
			return letterPosition(list.After), nil
		}
	}
}

// countReasons counts one page of the queue's dead letters by failure reason, and returns a cursor for the next
// page.
func (dl *deadLetters) countReasons(ctx context.Context, m *quirev1.CountDeadReasonsRequest) (*quirev1.CountDeadReasonsResponse, error) {
	if m.After == "" {
		if _, err := dl.awaitWritten(ctx); err != nil {
			return nil, err
		}
	}
	var tally rq.ReasonTally
	next, err := dl.scan(ctx, m.After, func(letters []*quirev1.DeadLetter) error {
		for _, l := range letters {
			tally.Add(rq.ReasonCount{Reason: l.Reason, Count: 1, Latest: ident.Timestamp(l.DiedUs)})
		}
		return nil
	})
	return reasonsResponse(&tally, next), err
}

func reasonsResponse(tally *rq.ReasonTally, next string) *quirev1.CountDeadReasonsResponse {
	out := &quirev1.CountDeadReasonsResponse{Other: tally.Other, Next: next}
	for _, c := range tally.Counts() {
		out.Reasons = append(out.Reasons, &quirev1.DeadReason{Reason: c.Reason, Count: c.Count, LastDiedUs: int64(c.Latest)})
	}
	return out
}

// settleByReason redrives or discards some of the dead letters that match m.
//
// The first request only returns a cursor with the current time, and later dead letters are left alone. A retry thus
// selects the same dead letters, and the operation ends even if a consumer rejects the redriven records again.
func (rd *redriver) settleByReason(ctx context.Context, m *quirev1.SettleDeadByReasonRequest) (*quirev1.SettleDeadByReasonResponse, error) {
	out := &quirev1.SettleDeadByReasonResponse{}
	if m.After == "" {
		_, err := rd.dead.awaitWritten(ctx)
		out.Next = "." + strconv.FormatInt(int64(rd.q.b.Now()), 36)
		return out, err
	}
	after, began, _ := strings.Cut(m.After, ".")
	cutoff, err := strconv.ParseInt(began, 36, 64)
	if err != nil {
		return nil, coord.PageTokenError(m.After)
	}
	next, err := rd.dead.scan(ctx, after, func(letters []*quirev1.DeadLetter) error {
		some := &quirev1.SettleDeadLettersRequest{Redrive: m.Redrive, AllReaders: m.AllReaders}
		for _, l := range letters {
			// A dead letter that cannot be decoded can be discarded, but not redriven.
			damaged := l.Record == nil
			if l.DiedUs <= cutoff && (m.All || l.Reason == m.Reason) && !(damaged && m.Redrive) {
				some.Ids = append(some.Ids, l.Id)
			}
		}
		if len(some.Ids) == 0 {
			return nil
		}
		res, err := rd.settle(ctx, some)
		if err == nil {
			out.Settled += uint64(len(some.Ids) - len(res.Unknown))
		}
		return err
	})
	if next != "" {
		out.Next = next + "." + began
	}
	return out, err
}
