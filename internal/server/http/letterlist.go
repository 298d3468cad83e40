package httpfront

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// letterListParams are the parameters of the listing of dead letters.
var letterListParams = []param{
	{name: "max", description: "maximum number of dead letters, up to 1000 (default: 100)"},
	{name: "from", description: "cursor from the previous page, whose other parameters must be repeated"},
	{name: "order", description: "newest or oldest first, by the time of failure (default: oldest in a search, otherwise as in the topic)"},
	{name: "search", description: "list only those whose reason, key or value contains this text, without regard to case"},
	{name: "since", description: "list only those that failed at or after this time, or within this age, such as 90m"},
	{name: "until", description: "list only those that failed before this time or age"},
}

func (q *request) parseLetterList() (*quirev1.ListDeadLettersRequest, error) {
	most, err := q.number("max", 100, maxClaim)
	if err != nil {
		return nil, err
	}
	req := &quirev1.ListDeadLettersRequest{
		Topic: q.topic, Queue: q.pathValue("queue"), After: q.query.Get("from"), Limit: uint32(most), Search: []byte(q.query.Get("search")),
	}
	switch order := q.query.Get("order"); order {
	case "":
	case "oldest":
		req.Order = quirev1.ListDeadLettersRequest_ORDER_OLDEST
	case "newest":
		req.Order = quirev1.ListDeadLettersRequest_ORDER_NEWEST
	default:
		return nil, invalid("order must be newest or oldest, got %q", order)
	}
	if req.SinceUs, err = q.timeBound("since"); err == nil {
		req.UntilUs, err = q.timeBound("until")
	}
	return req, err
}

// timeBound parses a parameter that is a time or an age. It returns 0 if the parameter is absent.
func (q *request) timeBound(name string) (int64, error) {
	text := q.query.Get(name)
	if text == "" {
		return 0, nil
	}
	if ago, err := api.ParseDuration(text); err == nil && text != "0" {
		return wire.TimeBound(q.session.Now().Add(-ago)), nil
	}
	at, err := parseQueryTime(text)
	if err != nil {
		return 0, invalid("%s must be a time such as 2026-12-24T07:00:00Z or an age such as 90m or 7d, got %q", name, text)
	}
	return wire.TimeBound(at), nil
}

// deadLetters responds with one page of a queue's dead letters. Only a search can return an empty page that is not the last.
func (q *request) deadLetters() error {
	req, err := q.parseLetterList()
	if err != nil {
		return err
	}
	release, err := q.reserveMemory(maxDeadPageBytes)
	if err != nil {
		return err
	}
	defer release()
	timeout, search := searchTimeout, wire.SearchesLetters(req)
	if search {
		timeout += listingTimeout
	}
	ctx, cancel := context.WithTimeout(q.Context(), timeout)
	defer cancel()
	for began := time.Now(); ; {
		req.Topic = q.topic // the previous call has resolved it
		res, err := q.session.Queues().DeadLetters(ctx, req)
		if err != nil {
			return causeIfDone(ctx, err)
		}
		if req.After = res.Next; len(res.Letters) > 0 || res.Next == "" || search && time.Since(began) >= listingTimeout {
			return q.writeLetters(res)
		}
	}
}

func (q *request) writeLetters(res *quirev1.ListDeadLettersResponse) error {
	out := q.startListing(res.Next)
	defer out.release()
	for _, l := range res.Letters {
		rec := recordOf(l.Record)
		out.buf = jsonl.AppendLetter(out.buf, &jsonl.Letter{
			ID: l.Id, Attempts: int(l.Record.Attempt), Died: time.UnixMicro(l.DiedUs), Record: &rec, Reason: l.Reason, RecordID: l.Record.Id,
			Counter: l.Record.Counter, Errors: jobErrorsOf(l.Record),
		})
		out.endLine()
	}
	return out.endListing(res.Next, len(res.Letters) == 0, res.Scanned)
}
