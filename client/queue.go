package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Queue is a handle to a work queue on a topic. Each record is leased to one consumer at a time, until it is
// acknowledged or becomes a dead letter. Queues with different names are independent, and each starts at the
// oldest record that the topic has when the queue is first used. A Queue is safe for concurrent use.
type Queue struct {
	c           *Client
	topic, name string
}

// Queue returns a handle to the named queue of a topic. It does not contact the broker; the queue is created on
// first use.
func (c *Client) Queue(topic, name string) *Queue { return &Queue{c, topic, name} }

// Job is a record delivered by a queue. In a cache or counter it is one change of a key. Settle a job from [Queue.Claim] with its methods, or many jobs in one
// request with the methods of the [Queue]. [Queue.Process] settles its jobs itself.
type Job struct {
	record.Record
	// Receipt identifies the lease. Pass it to [Queue.Ack], [Queue.Nack], [Queue.Reject] or [Queue.Extend].
	Receipt string
	// Attempt is the delivery count, starting at 1.
	Attempt int
	// MaxAttempts is the queue's limit, or 0 if it has none. LastAttempt is set if a nack makes the job a dead letter. Use it instead of
	// comparing the numbers, because some deliveries do not count. An older broker sets neither.
	MaxAttempts int  `json:",omitempty"`
	LastAttempt bool `json:",omitempty"`
	// ID identifies the record. It is the same for every delivery and in every queue, and is empty if the
	// broker is too old to provide it.
	//
	// A processed record is redelivered if the program or a broker fails before the acknowledgement. To write its
	// results only once, add them to Tx, or store the ID in your database in the same transaction as the results.
	ID string
	// Counter is the change that a job on a counter topic made. It is nil for a deletion, and in other topics.
	Counter *CounterChange `json:",omitempty"`
	// Redriven is set if the job was a dead letter, and has come back with [Queue.Redrive]. Later records of its key may have
	// been delivered before it.
	Redriven bool `json:",omitempty"`
	// Tx collects effects that [Queue.Process] commits together with the acknowledgement. It is nil for a job from
	// [Queue.Claim]; see [Queue.Commit].
	Tx *Tx `json:"-"`
	// FailureTx collects effects that Process commits together with the nack, reject or snooze that ends this attempt, also
	// after a panic or timeout. They are discarded if the job succeeds, is released or loses its lease. If the broker rejects
	// them, the worker stops or the attempt fails as for Tx, and the job's error has both causes. It is nil like Tx.
	FailureTx *Tx `json:"-"`

	queue *Queue // the queue that delivered the job, or nil
}

// MaxClaim is the maximum number of records in one [Queue.Claim], and of receipts in one Ack, Nack, Reject or
// Extend.
const MaxClaim = 1000

// ClaimOption configures [Queue.Claim]. See also [ProcessOption].
type ClaimOption func(*claim)

type claim struct {
	lease, wait time.Duration
	workers     int
	consumer    string
	workerID    string
	worker      workerConfig
	untilIdle   bool
	existing    bool
	onFailure   *func(context.Context, Job, error) // a pointer keeps the struct comparable
}

// ClaimConsumer sets the name under which [Queue.Describe] lists the consumer, of up to 249 bytes. The default is the
// host name and the process ID.
func ClaimConsumer(name string) ClaimOption {
	return func(c *claim) { c.consumer = name }
}

// defaultConsumer returns the name under which queues and groups list this process.
var defaultConsumer = sync.OnceValue(func() string {
	host, _ := os.Hostname() // without it, the process ID alone is the name
	return fmt.Sprintf("%.60s:%d", strings.ToValidUTF8(host, ""), os.Getpid())
})

// ClaimLease sets how long claimed records are reserved for the consumer. Records that are not acknowledged by then
// are redelivered. It must be between one second and 12 hours, and defaults to 30 seconds.
func ClaimLease(d time.Duration) ClaimOption {
	return func(c *claim) { c.lease = d }
}

// ClaimMaxWait sets how long a claim waits for the first record. By default, Claim does not wait.
func ClaimMaxWait(d time.Duration) ClaimOption {
	return func(c *claim) { c.wait = d }
}

func (c *claim) check() error {
	if c.wait < 0 {
		return invalid("claim wait must not be negative, got %v", c.wait)
	}
	return checkLease(c.lease)
}

// checkLease rejects a non-positive lease, which the broker would treat as unset. The broker checks the other
// limits.
func checkLease(d time.Duration) error {
	if d <= 0 {
		return invalid("lease must be between 1s and 12h, got %v", d)
	}
	return nil
}

// millis converts d to milliseconds, rounding up.
func millis(d time.Duration) uint64 {
	return uint64((max(d, 0) + time.Millisecond - 1) / time.Millisecond)
}

// Claim leases up to n records and returns them. It returns no jobs if none are available. A response is
// limited to about 8 MB, or one record if that is larger.
//
// If a response is lost, Claim retries. The records of the lost response are redelivered when their leases
// expire.
func (q *Queue) Claim(ctx context.Context, n int, opts ...ClaimOption) ([]Job, error) {
	if n < 1 || n > MaxClaim {
		return nil, invalid("claim size must be between 1 and %d, got %d", MaxClaim, n)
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
		Consumer: cmp.Or(cfg.consumer, defaultConsumer()), Worker: cfg.workerID, Existing: cfg.existing,
	}
	var res quirev1.ClaimResponse
	what, until := "claiming from queue "+q.name+" of "+q.topic, time.Now().Add(cfg.wait)
	err := q.c.request(ctx, m, &res, what)
	for err == nil && res.ClaimAgain && time.Until(until) > 0 {
		res.Reset()
		m.WaitMs = uint32(min(millis(time.Until(until)), 1<<31))
		err = q.c.request(ctx, m, &res, what)
	}
	jobs := make([]Job, len(res.Records))
	for i, r := range res.Records {
		jobs[i] = Job{Record: recordOf(r), Receipt: r.Receipt, Attempt: int(r.Attempt), ID: r.Id, Counter: counterChangeOf(r), Redriven: r.Redriven, queue: q}
		jobs[i].MaxAttempts, jobs[i].LastAttempt = int(r.MaxAttempts), r.LastAttempt
	}
	return jobs, err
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

// RefusedError lists the receipts that the queue rejected because they do not match an active lease. The call
// succeeded for all other receipts. Its code is [status.StaleReceipt].
type RefusedError struct{ Receipts []string }

func (e *RefusedError) Error() string { return e.Unwrap().Error() }

// Unwrap returns a [*status.Error] with the code [status.StaleReceipt].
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

// Ack acknowledges records. Once it returns nil, they are never delivered again. It returns a [*RefusedError]
// if some leases had already ended. If the error is [status.Unknown], the records may not have been
// acknowledged, in which case they are redelivered when their leases expire.
func (q *Queue) Ack(ctx context.Context, receipts ...string) error {
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_ACK, Receipts: receipts})
}

// Nack returns records to the queue for redelivery after delay, or after the queue's "backoff" setting if that
// is longer. A record with no attempts left becomes a dead letter. Nack returns the same errors as [Queue.Ack].
func (q *Queue) Nack(ctx context.Context, delay time.Duration, receipts ...string) error {
	return q.NackWithReason(ctx, "", delay, receipts...)
}

// NackWithReason is like [Queue.Nack] but also gives a reason. It is truncated to 1,024 bytes and kept as a
// [JobError], and that of the last attempt is the reason of the dead letter.
func (q *Queue) NackWithReason(ctx context.Context, reason string, delay time.Duration, receipts ...string) error {
	if delay < 0 {
		return invalid("nack delay must not be negative, got %v", delay)
	}
	return q.settle(ctx, &quirev1.SettleRequest{
		Verdict: quirev1.SettleRequest_VERDICT_NACK, DelayMs: millis(delay), Reason: queue.SanitizeReason(reason), Receipts: receipts,
	})
}

// Reject turns records into dead letters immediately. It returns the same errors as [Queue.Ack].
func (q *Queue) Reject(ctx context.Context, receipts ...string) error {
	return q.RejectWithReason(ctx, "", receipts...)
}

// RejectWithReason is like [Queue.Reject] but stores a reason with the dead letters. See
// [Queue.NackWithReason].
func (q *Queue) RejectWithReason(ctx context.Context, reason string, receipts ...string) error {
	return q.settle(ctx, &quirev1.SettleRequest{
		Verdict: quirev1.SettleRequest_VERDICT_REJECT, Reason: queue.SanitizeReason(reason), Receipts: receipts,
	})
}

// Release returns records to the queue at once, without using an attempt. Use it for records that the consumer cannot
// finish through no fault of theirs, for example because it is stopping. It returns the same errors as [Queue.Ack], or
// [status.NotSupported] before feature level 9.
func (q *Queue) Release(ctx context.Context, receipts ...string) error {
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_RELEASE, Receipts: receipts})
}

// Extend resets the leases to expire after the given duration, which has the same limits as [ClaimLease]. It returns
// the same errors as [Queue.Ack].
func (q *Queue) Extend(ctx context.Context, lease time.Duration, receipts ...string) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_EXTEND, LeaseMs: millis(lease), Receipts: receipts})
}

func (q *Queue) settle(ctx context.Context, m *quirev1.SettleRequest) error {
	m.Topic, m.Queue = q.topic, q.name
	var res quirev1.SettleResponse
	err := q.c.request(ctx, m, &res, "settling records of queue "+q.name+" of "+q.topic)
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

// QueueDescription describes the state of a queue.
type QueueDescription struct {
	// Settings holds "max-attempts", "order" and, if set, "backoff". See [Queue.Alter].
	Settings map[string]string
	// Depth is the number of outstanding records. Of these, InFlight are leased to consumers and Delayed are
	// waiting for their delivery time or for a retry.
	Depth, InFlight, Delayed uint64
	// Counts divides the outstanding records by what they wait for. It is nil if the broker is too old to report that.
	Counts *QueueCounts
	// Dead is the number of dead letters. Missed is the number of records that retention removed before they
	// were acknowledged.
	Dead, Missed uint64
	// Full indicates that the queue has reached its limit of 10,000 open records. It redelivers those but
	// delivers no new ones.
	Full bool
	// OverQuota is the number of records that stay in the queue because a storage quota, a full disk or full key
	// memory leaves no space for their dead letters or scheduled copies. QuotaError names the cause. While
	// records are leased, it also names such a shortage that may be rejecting the writes of their workers.
	OverQuota  uint64
	QuotaError string
	// Oldest is when the longest-waiting ready or leased record was due: its write time, or the end of its delay.
	// It is zero if there is no such record.
	Oldest time.Time
	// Brokers names the node that serves the queue, or the node of each shard if the queue is sharded. It is
	// intended for operators, and is empty for a standalone broker.
	Brokers []string
	// Paused indicates that the queue delivers nothing. See [Queue.Pause].
	Paused bool
	// Consumers lists up to 1,000 consumers that hold a lease or have claimed in the last 30 seconds, sorted by name.
	// After the queue moves to another broker, each reappears with its next claim.
	Consumers []ConsumerInfo
	// Rates is nil if a broker is too old to report them.
	Rates *QueueRates
	// Holds is nil if the queue holds nothing back.
	Holds *QueueHolds `json:",omitempty"`
}

// QueueHolds describes why a queue holds back records that are due, or delivers them again and again.
type QueueHolds struct {
	// Suspects is the number of records that are retried in turn, because one of them may be killing its worker.
	Suspects uint64
	// Unreadable is the number of records that are postponed because the broker cannot read them, and UnreadableError
	// names a cause.
	Unreadable      uint64
	UnreadableError string
	// Limit is the setting that keeps claims waiting: "max-rate", "max-concurrency" or "".
	Limit string
	// Conflicts is the highest number of failed transaction conditions of any open record.
	Conflicts int
}

// QueueCounts divides a queue's outstanding records by what they wait for. No record is in two counts.
type QueueCounts struct {
	// Ready records are due and wait for a consumer. That includes delayed records and retries whose time has come.
	Ready uint64
	// Leased records are being processed.
	Leased uint64
	// Delayed records have not failed, and wait for the time that their producer or a snooze has set.
	Delayed uint64
	// Retrying records have failed, and wait for their next attempt.
	Retrying uint64
	// Blocked records wait for an earlier record of their key.
	Blocked uint64
	// Estimated indicates that the counts, and the age that comes with them, are not exact.
	Estimated bool
}

func queueCountsOf(m *quirev1.QueueCounts) *QueueCounts {
	if m == nil {
		return nil
	}
	return &QueueCounts{m.Ready, m.Leased, m.Delayed, m.Retrying, m.Blocked, m.Estimated}
}

// QueueRates are the recent results of a queue's deliveries, in records per second.
type QueueRates struct {
	// Failed counts the deliveries that were nacked or rejected, whose lease expired, or whose transaction failed.
	Acked, Failed float64
	// Window is the time that the rates cover: about a minute, or less if the queue has just moved to another broker.
	Window time.Duration
}

// ConsumerInfo describes a consumer of a queue.
type ConsumerInfo struct {
	// Name is set with [ClaimConsumer].
	Name string
	// InFlight is the number of records leased to the consumer.
	InFlight uint64
	// LastClaim is when it last asked for records.
	LastClaim time.Time
}

// Describe returns the state of the queue.
func (q *Queue) Describe(ctx context.Context) (QueueDescription, error) {
	var res quirev1.DescribeQueueResponse
	err := q.c.request(ctx, &quirev1.DescribeQueueRequest{Topic: q.topic, Queue: q.name}, &res,
		"describing queue "+q.name+" of "+q.topic)
	info := QueueDescription{
		Settings: res.GetSettings().GetValues(), Depth: res.Depth, InFlight: res.InFlight, Delayed: res.Delayed, Dead: res.Dead, Missed: res.Missed,
		Full: res.Full, Brokers: res.Brokers, OverQuota: res.OverQuota, QuotaError: res.QuotaError, Paused: res.Paused,
		Counts: queueCountsOf(res.Counts),
	}
	for _, c := range res.Consumers {
		info.Consumers = append(info.Consumers, ConsumerInfo{c.Name, c.InFlight, ident.Timestamp(c.LastClaimUs).Time()})
	}
	if h := res.Holds; h != nil {
		info.Holds = &QueueHolds{h.Suspects, h.Unreadable, h.UnreadableError, h.Limit, int(h.Conflicts)}
	}
	if r := res.Rates; r != nil {
		info.Rates = &QueueRates{r.Acked, r.Failed, time.Duration(r.WindowMs) * time.Millisecond}
	}
	if res.OldestUs > 0 {
		info.Oldest = ident.Timestamp(res.OldestUs).Time()
	}
	return info, err
}

// Alter changes the given settings of the queue and returns all its settings:
//
//   - "max-attempts" is the number of deliveries before a record becomes a dead
//     letter. The default is 5, and 0 means no limit.
//   - "order" is "none", or "key" to deliver the records of each key one at a
//     time and in order.
//   - "backoff" is the redelivery delay after the first failed attempt, such as
//     "10s", plus up to a fifth as jitter. It doubles with each attempt. With
//     the default, "0", [Queue.Process] chooses the delay.
//   - "max-backoff" is the longest delay before a retry, unless a nack names
//     one. With the default, "0", the backoff grows to one hour.
//   - "max-rate" limits the deliveries to all consumers in any period, such as
//     "100/s" or "5/10m". The default, "0", means no limit.
//   - "max-concurrency" limits the records that are leased at one time. The
//     default, "0", means no limit.
func (q *Queue) Alter(ctx context.Context, values map[string]string) (map[string]string, error) {
	var res quirev1.AlterQueueResponse
	err := q.c.request(ctx, &quirev1.AlterQueueRequest{Topic: q.topic, Queue: q.name, Settings: &quirev1.QueueSettings{Values: values}}, &res,
		"changing queue "+q.name+" of "+q.topic)
	return res.GetSettings().GetValues(), err
}
