package httpfront

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// maxClaim is the maximum number of records in one claim or in one page of dead letters.
const maxClaim = 1000

// maxDeadPageBytes is the approximate size limit of a page of dead letters.
const maxDeadPageBytes = 8 << 20

// claim leases records from a queue and responds with one leased record per JSON line.
func (q *request) claim() error {
	most, err := q.number("max", 1, maxClaim)
	if err != nil {
		return err
	}
	lease, err := q.duration("lease", 0)
	if err != nil {
		return err
	}
	wait, err := q.duration("wait", 0)
	if err != nil {
		return err
	}
	existing, err := q.flag("existing")
	if err != nil {
		return err
	}
	ctx, cancel := q.waitContext()
	defer cancel()
	memory := deliveryMemory{q}
	res, reserved, err := q.session.Queues().Claim(ctx, &quirev1.ClaimRequest{
		Topic: q.topic, Queue: q.pathValue("queue"), Max: uint32(most), LeaseMs: api.Millis(lease), WaitMs: uint32(api.Millis(min(wait, maxWait))),
		Consumer: q.consumerName(), Worker: q.query.Get("worker"), Existing: existing,
	}, memory)
	defer memory.Release(reserved)
	// A shutdown only ends the wait. But a worker takes the success of its first claim as proof that the queue exists.
	opens := q.query.Has("worker") && !existing && wait == 0
	if err = causeIfDone(ctx, err); err != nil && (opens || !errors.Is(err, errDraining)) {
		return err
	}
	q.w.Header().Set("Content-Type", linesType)
	out := newLineWriter(q.w)
	defer out.release()
	for _, r := range res.GetRecords() {
		rec := recordOf(r)
		out.buf = jsonl.AppendJob(out.buf, &jsonl.Job{
			Receipt: r.Receipt, Attempt: int(r.Attempt), Record: &rec, ID: r.Id, Counter: r.Counter, Redriven: r.Redriven,
			MaxAttempts: int(r.MaxAttempts), LastAttempt: r.LastAttempt,
		})
		out.endLine()
	}
	return out.flush()
}

// endClaimsRequest is the body of a request that ends the waiting claims of a worker.
type endClaimsRequest struct {
	Worker string `json:"worker"`
}

func (q *request) endClaims() error {
	var body endClaimsRequest
	if err := q.decodeJSON(&body); err != nil {
		return err
	}
	req := &quirev1.EndClaimsRequest{Topic: q.topic, Queue: q.pathValue("queue"), Worker: body.Worker}
	if _, err := q.session.Queues().EndClaims(q.Context(), req); err != nil {
		return err
	}
	return q.writeJSON(struct{}{})
}

// consumerName returns the name under which a queue lists the client. By default it is the client's identity, if it has
// one, and its host. The port is left out because it changes with each connection.
func (q *request) consumerName() string {
	if name := q.query.Get("consumer"); name != "" {
		return name
	}
	host, _, _ := net.SplitHostPort(q.RemoteAddr)
	if identity := q.session.Name(); identity != "" {
		host = identity + "@" + host
	}
	return api.ConsumerName(host)
}

func recordOf(r *quirev1.QueueRecord) record.Record {
	out := record.Record{
		Key: r.Key, Value: r.Value, Time: ident.Timestamp(r.TimeUs).Time(), AppendTime: ident.Timestamp(r.AppendTimeUs).Time(),
		Deleted: r.Deleted, Expires: ident.Timestamp(r.ExpiresUs).Time(),
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	return out
}

// settleRequest is the body of a settle request. It lists receipts by the action to apply to them.
type settleRequest struct {
	Ack    []string `json:"ack,omitempty"`
	Nack   []string `json:"nack,omitempty"`
	Reject []string `json:"reject,omitempty"`
	Extend []string `json:"extend,omitempty"`
	// Release returns records to the queue without using an attempt.
	Release []string `json:"release,omitempty"`
	// Snooze is like Release, but the records are redelivered after Delay.
	Snooze []string `json:"snooze,omitempty"`
	// Delay postpones the redelivery of the records in Nack and Snooze. Lease is the new lease duration of those in
	// Extend. Reason is recorded for Nack and Reject.
	Delay  string `json:"delay,omitempty"`
	Lease  string `json:"lease,omitempty"`
	Reason string `json:"reason,omitempty"`
	// DefaultDelay is the delay of the records in Nack if there is no Delay and the queue has no backoff.
	DefaultDelay string `json:"default_delay,omitempty"`
}

// settleResponse reports how many leased records or dead letters a request has processed.
type settleResponse struct {
	Settled int `json:"settled"`
	// Cursor is set if dead letters remain to be redriven or discarded by reason.
	Cursor string `json:"cursor,omitempty"`
}

// settle acks, nacks or rejects claimed records, or extends their leases. Each record is identified by the
// receipt from its claim. Receipts that are no longer valid are listed in the error, and the others are still
// applied.
func (q *request) settle() error {
	var s settleRequest
	err := q.decodeJSON(&s)
	if err != nil {
		return err
	}
	var delay, defaultDelay, lease time.Duration
	if s.Delay != "" {
		delay, err = durationOf("delay", s.Delay)
	}
	if s.DefaultDelay != "" && err == nil {
		defaultDelay, err = durationOf("default_delay", s.DefaultDelay)
	}
	if s.Lease != "" && err == nil {
		lease, err = durationOf("lease", s.Lease)
	}
	if err != nil {
		return err
	}
	if len(s.Snooze) > 0 && delay <= 0 {
		return invalid(`"snooze" requires a positive "delay", such as "10m"`)
	}
	n, refused := 0, []string{}
	var unknown error
	for _, part := range []struct {
		verdict  quirev1.SettleRequest_Verdict
		receipts []string
	}{
		{quirev1.SettleRequest_VERDICT_ACK, s.Ack},
		{quirev1.SettleRequest_VERDICT_NACK, s.Nack},
		{quirev1.SettleRequest_VERDICT_REJECT, s.Reject},
		{quirev1.SettleRequest_VERDICT_EXTEND, s.Extend},
		{quirev1.SettleRequest_VERDICT_RELEASE, s.Release},
		{quirev1.SettleRequest_VERDICT_SNOOZE, s.Snooze},
	} {
		if len(part.receipts) == 0 {
			continue
		}
		res, err := q.session.Queues().Settle(q.Context(), &quirev1.SettleRequest{
			Topic: q.topic, Queue: q.pathValue("queue"), Verdict: part.verdict, Receipts: part.receipts, DelayMs: api.Millis(delay), LeaseMs: api.Millis(lease),
			Reason: s.Reason, DefaultDelayMs: api.Millis(defaultDelay),
		})
		// The client will not retry after a permanent error, so still apply the request's remaining lists of
		// receipts.
		if status.IsPermanent(err) {
			unknown = err
			continue
		}
		if err != nil {
			return settledSoFar(err, n)
		}
		n += len(part.receipts) - len(res.Refused)
		for _, i := range res.Refused {
			refused = append(refused, part.receipts[i])
		}
	}
	switch {
	case unknown != nil:
		return settledSoFar(unknown, n)
	case len(refused) > 0:
		return &httpError{
			err:   status.New(status.StaleReceipt, "%d of %d receipts do not match an active lease; the others were applied", len(refused), n+len(refused)),
			extra: map[string]any{"refused": refused, "settled": n},
		}
	case n == 0:
		return invalid("request body has no receipts: list them in ack, nack, reject, release, snooze or extend")
	}
	return q.writeJSON(settleResponse{Settled: n})
}

// settledSoFar adds to err the number of records that the request had already acked, nacked, rejected or
// extended before it failed, if there are any.
func settledSoFar(err error, n int) error {
	var coded *status.Error
	if n == 0 || !errors.As(err, &coded) {
		return err
	}
	return &httpError{err: coded, extra: map[string]any{"settled": n}}
}

func (q *request) describeQueue() error {
	d, err := q.session.Queues().Describe(q.Context(), &quirev1.DescribeQueueRequest{
		Topic: q.topic, Queue: q.pathValue("queue"),
	})
	if err != nil {
		return err
	}
	return q.writeJSON(view.QueueOf(d))
}

// queueChanges is the body of a request that changes a queue.
type queueChanges struct {
	Settings settingValues `json:"settings,omitempty"`
	// ClearMissed sets the queue's count of missed records to zero.
	ClearMissed bool `json:"clear_missed,omitempty"`
}

func (q *request) alterQueue() error {
	var c queueChanges
	if err := q.decodeJSON(&c); err != nil {
		return err
	}
	return q.run(&quirev1.AlterQueueRequest{
		Topic: q.topic, Queue: q.pathValue("queue"), Settings: &quirev1.QueueSettings{Values: fromJSONNames(c.Settings)},
		ClearMissed: c.ClearMissed,
	})
}

func (q *request) queues() error { return q.listNames(q.session.Queues().List) }

// nameEntry is one line in a listing of groups or queues.
type nameEntry struct {
	Name string `json:"name"`
}

// listNames lists the groups or the queues of a topic.
func (q *request) listNames(page func(ctx context.Context, topic, after string) (*quirev1.ListReadersResponse, error)) error {
	after := ""
	return list(q, func() (names []nameEntry, more bool, err error) {
		res, err := page(q.Context(), q.topic, after)
		for _, after = range res.GetNames() {
			names = append(names, nameEntry{after})
		}
		return names, res.GetMore() && len(names) > 0, err
	})
}

// deadLetterIDs is the body of a redrive or discard request. It has one of IDs, Reason and All. An ID is that of a
// job or of its dead letter.
type deadLetterIDs struct {
	IDs    []string `json:"ids,omitempty"`
	Reason *string  `json:"reason,omitempty"`
	All    bool     `json:"all,omitempty"`
	// From is the cursor of the previous response to a request with Reason or All.
	From string `json:"from,omitempty"`
	// AllReaders makes a redrive reach the topic's other queues and groups too.
	AllReaders bool `json:"all_readers,omitempty"`
}

func (q *request) redrive() error { return q.settleLetters(true) }
func (q *request) discard() error { return q.settleLetters(false) }

// settleLetters redrives the listed dead letters if redrive is set, and discards them
// otherwise.
func (q *request) settleLetters(redrive bool) error {
	var l deadLetterIDs
	if err := q.decodeJSON(&l); err != nil {
		return err
	}
	if l.AllReaders && !redrive {
		return invalid(`"all_readers" applies only to a redrive`)
	}
	if l.All || l.Reason != nil {
		return q.settleByReason(&l, redrive)
	}
	res, err := q.session.Queues().SettleDeadLetters(q.Context(), &quirev1.SettleDeadLettersRequest{
		Topic: q.topic, Queue: q.pathValue("queue"), Ids: l.IDs, Redrive: redrive, AllReaders: l.AllReaders,
	})
	if err != nil {
		return err
	}
	n := len(l.IDs) - len(res.Unknown)
	if len(res.Unknown) == 0 {
		return q.writeJSON(settleResponse{Settled: n})
	}
	var unknown []string
	for _, i := range res.Unknown {
		unknown = append(unknown, l.IDs[i])
	}
	return &httpError{
		err:   status.New(status.DeadLetterNotFound, "%d of %d dead letters were not found; the others were processed", len(unknown), len(l.IDs)),
		extra: map[string]any{"refused": unknown, "settled": n},
	}
}
