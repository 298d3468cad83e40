package coordinator

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// deadScanTime is how long one request scans dead letters before it responds with a cursor. There is no index of
// reasons, so that writing a dead letter stays a single write.
const deadScanTime = time.Second

// scanLetters calls visit with successive pages of the dead letters that follow the given ID, for about deadScanTime.
// It returns the ID after which to continue, or "" at the end.
//
// The letters have no record values if those are stored separately. A damaged letter has only its ID.
func (q *queue) scanLetters(ctx context.Context, after string, visit func([]*quirev1.DeadLetter) error) (next string, err error) {
	dead, err := q.c.b.StateStore(ctx, deadTopic)
	if err != nil {
		return "", err
	}
	list := pageIterator{store: dead, prefix: queuePrefix(q.key)}
	if after == "" {
		if _, err := q.awaitLetters(ctx); err != nil {
			return "", err
		}
	} else if key, ok := q.letterKey(after); ok {
		list.after = key
	} else {
		return "", errPageToken(after)
	}
	for began := time.Now(); ; {
		items, more, err := list.next(ctx, maxClaim)
		if err != nil {
			return "", err
		}
		letters := make([]*quirev1.DeadLetter, len(items))
		for i := range items {
			letters[i] = &quirev1.DeadLetter{}
			if decodeStored(items[i].Value, letters[i]) != nil {
				letters[i] = &quirev1.DeadLetter{}
			}
			letters[i].Id = letterID(items[i].Key)
		}
		if err := visit(letters); err != nil || !more {
			return "", err
		}
		if time.Since(began) >= deadScanTime {
			return letterID(list.after), nil
		}
	}
}

// countReasons counts some of the queue's dead letters by reason.
func (q *queue) countReasons(ctx context.Context, m *quirev1.CountDeadReasonsRequest) (*quirev1.CountDeadReasonsResponse, error) {
	var tally rq.ReasonTally
	next, err := q.scanLetters(ctx, m.After, func(letters []*quirev1.DeadLetter) error {
		for _, l := range letters {
			tally.Add(rq.ReasonCount{Reason: l.Reason, Count: 1, LastDied: ident.Timestamp(l.DiedUs)})
		}
		return nil
	})
	out := &quirev1.CountDeadReasonsResponse{Other: tally.Other, Next: next}
	for _, c := range tally.Counts() {
		out.Reasons = append(out.Reasons, &quirev1.DeadReason{Reason: c.Reason, Count: c.Count, LastDiedUs: int64(c.LastDied)})
	}
	return out, err
}

// settleByReason redrives or discards some of the dead letters that match m.
//
// The page cursor holds the time at which the first page began, and later dead letters are left alone. Otherwise the
// operation would never end while a consumer rejects the redriven records again.
func (q *queue) settleByReason(ctx context.Context, m *quirev1.SettleDeadByReasonRequest) (*quirev1.SettleDeadByReasonResponse, error) {
	after, began, _ := strings.Cut(m.After, ".")
	cutoff, err := strconv.ParseInt(began, 36, 64)
	if m.After != "" && (err != nil || after == "") {
		return nil, errPageToken(m.After)
	}
	out := &quirev1.SettleDeadByReasonResponse{}
	next, err := q.scanLetters(ctx, after, func(letters []*quirev1.DeadLetter) error {
		if cutoff == 0 { // set only now that the pending dead letters are written
			cutoff = int64(q.c.b.Now())
		}
		some := &quirev1.SettleDeadLettersRequest{Redrive: m.Redrive}
		for _, l := range letters {
			if l.DiedUs <= cutoff && (m.All || l.Reason == m.Reason) {
				some.Ids = append(some.Ids, l.Id)
			}
		}
		if len(some.Ids) == 0 {
			return nil
		}
		res, err := q.settleDead(ctx, some)
		if err == nil {
			out.Settled += uint64(len(some.Ids) - len(res.Unknown))
		}
		return err
	})
	if next != "" {
		out.Next = next + "." + strconv.FormatInt(cutoff, 36)
	}
	return out, err
}
