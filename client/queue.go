package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Queue reads a topic as a work queue: each record is handed to one consumer at a time, under a
// lease, until one has settled it. Queues of different names are independent, and each begins
// with the oldest record that the topic has when it is used first. It is safe for concurrent use.
type Queue struct {
	c           *Client
	topic, name string
}

// Queue gives a queue of a topic. Nothing is sent before its first use, which makes it.
func (c *Client) Queue(topic, name string) *Queue { return &Queue{c, topic, name} }

// Job is a record that a queue has handed out.
type Job struct {
	record.Record
	// Receipt names the lease, for Ack, Nack, Reject and Extend.
	Receipt string
	// Attempt counts from 1.
	Attempt int
	// ID names the record, the same each time that it is handed out, and in every queue. A record may
	// be handed out again although it was worked on, because the program or a broker ended before it was
	// settled: a program that keeps the ids of what it has done in its own database, with the same
	// transaction, does nothing twice. It is empty from brokers that do not know it yet.
	ID string
}

// MaxClaim is the most records that one [Queue.Claim] hands out, and the most receipts that one
// verdict is about.
const MaxClaim = 1000

// ClaimOption says more about a [Queue.Claim] or a [Queue.Process].
type ClaimOption func(*claim)

type claim struct {
	lease, wait time.Duration
	workers     int
}

// Lease is how long the records are the consumer's: from a second to 12 hours, 30 seconds by
// default. What is not settled by then is handed out again.
func Lease(d time.Duration) ClaimOption {
	return func(c *claim) { c.lease = d }
}

// WaitFor is how long a claim waits for a first record; by default it does not.
func WaitFor(d time.Duration) ClaimOption {
	return func(c *claim) { c.wait = d }
}

func (c *claim) check() error {
	if c.wait < 0 {
		return invalid("a wait of %v", c.wait)
	}
	return checkLease(c.lease)
}

// checkLease refuses what would be taken for no lease at all; the broker knows the bounds.
func checkLease(d time.Duration) error {
	if d <= 0 {
		return invalid("a lease of %v, at least 1s and at most 12h", d)
	}
	return nil
}

// millis rounds up.
func millis(d time.Duration) uint64 {
	return uint64((max(d, 0) + time.Millisecond - 1) / time.Millisecond)
}

// Claim hands out up to n records, and none when there is none. Large ones are fewer: an answer has
// about 8 MB, and at least one record. A claim whose answer is lost is made again: its records come back
// when their leases are over.
func (q *Queue) Claim(ctx context.Context, n int, opts ...ClaimOption) ([]Job, error) {
	if n < 1 || n > MaxClaim {
		return nil, invalid("a claim of %d records, allowed are 1 to %d", n, MaxClaim)
	}
	cfg := claim{lease: defaultLease}
	for _, o := range opts {
		o(&cfg)
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	m := &quirev1.ClaimRequest{
		Topic: q.topic, Queue: q.name, Max: uint32(n), LeaseMs: millis(cfg.lease), WaitMs: uint32(min(millis(cfg.wait), 1<<31)),
	}
	var res quirev1.ClaimResponse
	_, err := q.c.do(ctx, call{
		typ: wire.TypeClaimRequest, req: m, want: wire.TypeClaimResponse, resp: &res,
		again: always, waits: cfg.wait > 0, cancel: true, doing: "claiming from queue " + q.name + " of " + q.topic,
	})
	jobs := make([]Job, len(res.Records))
	for i, r := range res.Records {
		jobs[i] = Job{recordOf(r), r.Receipt, int(r.Attempt), r.Id}
	}
	return jobs, err
}

func recordOf(r *quirev1.QueueRecord) record.Record {
	out := record.Record{
		Key: r.Key, Value: r.Value, Time: ident.Timestamp(r.TimeUs).Time(), AppendTime: ident.Timestamp(r.AppendTimeUs).Time(),
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	return out
}

// RefusedError says which receipts were refused: they name no lease of the queue that has not
// ended. The others of the same call are settled. Its code is [status.StaleReceipt].
type RefusedError struct{ Receipts []string }

func (e *RefusedError) Error() string { return e.Unwrap().Error() }

// Unwrap gives the error with its code.
func (e *RefusedError) Unwrap() error {
	return status.New(status.StaleReceipt, "%s refused: %s",
		counted(len(e.Receipts), "receipt was", "receipts were"), strings.Join(e.Receipts, " "))
}

func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// Ack settles records for good: once it has returned nil they are never handed out again. If
// some leases had ended it is a [*RefusedError]. After [status.Unknown] nobody knows whether they are
// settled: if not, they are handed out again when their leases are over.
func (q *Queue) Ack(ctx context.Context, receipts ...string) error {
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_ACK, Receipts: receipts})
}

// Nack gives records back, to be handed out again after a delay, or after the "backoff" of the queue if
// that is longer. A record that has had all its attempts becomes a dead letter. Errors are those of Ack.
func (q *Queue) Nack(ctx context.Context, delay time.Duration, receipts ...string) error {
	return q.NackWithReason(ctx, "", delay, receipts...)
}

// NackWithReason is Nack that says why. The dead letter of a record has what was said after its last
// attempt, of which the first 1,024 bytes count.
func (q *Queue) NackWithReason(ctx context.Context, reason string, delay time.Duration, receipts ...string) error {
	if delay < 0 {
		return invalid("a delay of %v", delay)
	}
	return q.settle(ctx, &quirev1.SettleRequest{
		Verdict: quirev1.SettleRequest_VERDICT_NACK, DelayMs: millis(delay), Reason: queue.ReasonOf(reason), Receipts: receipts,
	})
}

// Reject makes dead letters of records at once. Errors are those of Ack.
func (q *Queue) Reject(ctx context.Context, receipts ...string) error {
	return q.RejectWithReason(ctx, "", receipts...)
}

// RejectWithReason is Reject that says why, as NackWithReason does.
func (q *Queue) RejectWithReason(ctx context.Context, reason string, receipts ...string) error {
	return q.settle(ctx, &quirev1.SettleRequest{
		Verdict: quirev1.SettleRequest_VERDICT_REJECT, Reason: queue.ReasonOf(reason), Receipts: receipts,
	})
}

// Extend has leases end a time from now, as [Lease] says. Errors are those of Ack.
func (q *Queue) Extend(ctx context.Context, lease time.Duration, receipts ...string) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_EXTEND, LeaseMs: millis(lease), Receipts: receipts})
}

// settleTries is how often a verdict is said again that had no answer, or of which the broker does not
// know what became of it.
const settleTries = 10

func (q *Queue) settle(ctx context.Context, m *quirev1.SettleRequest) error {
	m.Topic, m.Queue = q.topic, q.name
	var res quirev1.SettleResponse
	_, err := q.c.do(ctx, call{
		typ: wire.TypeSettleRequest, req: m, want: wire.TypeSettleResponse, resp: &res,
		again: settleTries, // the broker recognizes what it has settled a moment ago
		doing: "settling records of queue " + q.name + " of " + q.topic,
	})
	if err != nil || len(res.Refused) == 0 {
		return err
	}
	refused := &RefusedError{}
	for _, i := range res.Refused {
		if int(i) < len(m.Receipts) {
			refused.Receipts = append(refused.Receipts, m.Receipts[i])
		}
	}
	return refused
}

// QueueInfo says how a queue is doing.
type QueueInfo struct {
	// Settings are "max-attempts", "order" and "backoff", as text; the last one is there if it is set.
	Settings map[string]string
	// Depth counts the records that are not settled. Of those, consumers have InFlight, and
	// Delayed wait for their time.
	Depth, InFlight, Delayed uint64
	// Dead counts the dead letters, Missed the records that retention took before they were
	// settled.
	Dead, Missed uint64
	// Full says that so many records are open, 10,000, that only those are handed out again.
	Full bool
	// Oldest is when the first record was written that is not settled; zero if there is none.
	Oldest time.Time
	// Brokers names the node that serves the queue, or the node of each part if a busy queue was cut. It is
	// for operators, and empty without a cluster.
	Brokers []string
}

// Describe says how the queue is doing.
func (q *Queue) Describe(ctx context.Context) (QueueInfo, error) {
	var res quirev1.DescribeQueueResponse
	_, err := q.c.do(ctx, call{
		typ: wire.TypeDescribeQueueRequest, req: &quirev1.DescribeQueueRequest{Topic: q.topic, Queue: q.name},
		want: wire.TypeDescribeQueueResponse, resp: &res, again: always, doing: "describing queue " + q.name + " of " + q.topic,
	})
	info := QueueInfo{
		Settings: res.GetSettings().GetValues(), Depth: res.Depth, InFlight: res.InFlight, Delayed: res.Delayed, Dead: res.Dead, Missed: res.Missed,
		Full: res.Full, Brokers: res.Brokers,
	}
	if res.OldestUs > 0 {
		info.Oldest = ident.Timestamp(res.OldestUs).Time()
	}
	return info, err
}

// Set changes settings: "max-attempts" is how often a record is handed out before it becomes a
// dead letter, 5 by default and 0 for no limit; "order" is "key" for at most one record of a key
// at a time, in their order, or "none"; "backoff" is how long a record that was not settled waits after
// its first attempt, as "10s", twice as long after each other one and an hour at most, or "0". It gives
// all settings.
func (q *Queue) Set(ctx context.Context, values map[string]string) (map[string]string, error) {
	var res quirev1.AlterQueueResponse
	_, err := q.c.do(ctx, call{
		typ: wire.TypeAlterQueueRequest, want: wire.TypeAlterQueueResponse, resp: &res, again: always,
		req:   &quirev1.AlterQueueRequest{Topic: q.topic, Queue: q.name, Settings: &quirev1.QueueSettings{Values: values}},
		doing: "changing queue " + q.name + " of " + q.topic,
	})
	return res.GetSettings().GetValues(), err
}
