package httpfront

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// deadScanTimeout is how long a request works through a queue's dead letters before it responds with a cursor.
const deadScanTimeout = 10 * time.Second

// reasonPage holds the numbers of dead letters or retries by reason. If it has a cursor, the count is not finished.
type reasonPage struct {
	Reasons []reasonCount `json:"reasons"`
	Other   uint64        `json:"other"`
	Cursor  string        `json:"cursor,omitempty"`
}

type reasonCount struct {
	Reason string `json:"reason"`
	Count  uint64 `json:"count"`
	// LastDied is set for dead letters, and LastFailed for retries with a known error.
	LastDied   *string `json:"last_died,omitempty"`
	LastFailed string  `json:"last_failed,omitempty"`
}

func (q *request) deadReasons() error { return q.countReasons(false) }

func (q *request) retryReasons() error { return q.countReasons(true) }

func (q *request) countReasons(retrying bool) error {
	var tally api.ReasonTally
	next := q.query.Get("from")
	for began, more := time.Now(), true; more; more = next != "" && time.Since(began) < deadScanTimeout {
		page, err := q.session.Queues().CountDeadReasons(q.Context(), &quirev1.CountDeadReasonsRequest{
			Topic: q.topic, Queue: q.pathValue("queue"), After: next, Retrying: retrying,
		})
		if err != nil {
			return err
		}
		for _, r := range page.Reasons {
			tally.Add(api.ReasonCount{Reason: r.Reason, Count: r.Count, Latest: ident.Timestamp(r.LastDiedUs)})
		}
		tally.Other, next = tally.Other+page.Other, page.Next
	}
	out := reasonPage{Reasons: []reasonCount{}, Other: tally.Other, Cursor: next}
	for _, c := range tally.Counts() {
		count := reasonCount{Reason: c.Reason, Count: c.Count}
		if retrying {
			count.LastFailed = jsonl.Micros(int64(c.Latest))
		} else {
			count.LastDied = new(jsonl.Time(c.Latest.Time()))
		}
		out.Reasons = append(out.Reasons, count)
	}
	return q.writeJSON(out)
}

// settleByReason redrives or discards either the dead letters with a given failure reason or all of them.
func (q *request) settleByReason(l *deadLetterIDs, redrive bool) error {
	if len(l.IDs) > 0 || l.All && l.Reason != nil {
		return invalid(`give only one of "ids", "reason" and "all"`)
	}
	out := settleResponse{Cursor: l.From}
	for began, more := time.Now(), true; more; more = out.Cursor != "" && time.Since(began) < deadScanTimeout {
		req := &quirev1.SettleDeadByReasonRequest{
			Topic: q.topic, Queue: q.pathValue("queue"), All: l.All, Redrive: redrive, AllReaders: l.AllReaders, After: out.Cursor,
		}
		if l.Reason != nil {
			req.Reason = *l.Reason
		}
		page, err := q.session.Queues().SettleDeadByReason(q.Context(), req)
		if err != nil {
			return settledSoFar(err, out.Settled)
		}
		out.Settled, out.Cursor = out.Settled+int(page.Settled), page.Next
	}
	return q.writeJSON(out)
}
