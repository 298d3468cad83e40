package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Definition describes a kind of job whose arguments have the type T. It is safe for concurrent use.
type Definition[T any] struct {
	// Topic stores the jobs. Each of its queues delivers all of them, so give each kind of job its own topic.
	Topic string
	// Queue tracks which of the jobs are done.
	Queue string

	codec *codec // nil for JSON
}

// Define returns the definition of the jobs in a queue of a topic. It does not contact the broker.
func Define[T any](topic, queue string) Definition[T] {
	return Definition[T]{Topic: topic, Queue: queue}
}

// Option changes the record of a job before it is enqueued.
type Option func(*record.Record)

// Key sets a job's key. A queue with the setting order=key runs the jobs of a key one at a time, in order.
func Key(key string) Option { return func(r *record.Record) { r.Key = []byte(key) } }

// Delay makes a job wait for d before it runs. For a time of day, pass [time.Until].
func Delay(d time.Duration) Option {
	return func(r *record.Record) {
		if r.NotBefore = (time.Time{}); d > 0 {
			r.NotBefore = time.Now().Add(d)
		}
	}
}

// MessageID makes enqueueing idempotent. Within the topic's duplicate-window, a later job with the same ID and key is
// dropped, even if the first one is done or canceled. The ID has 1 to 255 bytes.
func MessageID(id string) Option {
	return func(r *record.Record) { r.Headers = append(r.Headers, record.MessageID(id)) }
}

// Enqueued is the result of [Definition.Enqueue].
type Enqueued struct {
	// ID identifies the job, for example in `quire queue job show` and [client.Queue.CancelJob].
	ID string
	// Duplicate is set if an earlier job had the same [MessageID], so that nothing was enqueued. ID is then the ID of that job,
	// or empty if the topic no longer has it.
	Duplicate bool
}

// Enqueue adds a job, and returns once it is stored. It has the errors of [client.Client.Produce]. If the outcome is unknown,
// a job with a [MessageID] is safe to enqueue again.
func (d Definition[T]) Enqueue(ctx context.Context, c *client.Client, args T, opts ...Option) (Enqueued, error) {
	rec, err := d.newRecord(args, opts)
	if err != nil {
		return Enqueued{}, err
	}
	results, err := c.ProduceResults(ctx, d.Topic, rec)
	if err != nil {
		return Enqueued{}, err
	}
	return Enqueued{ID: results[0].ID, Duplicate: results[0].Duplicate}, nil
}

// EnqueueIn adds a job to a transaction, such as the Tx of another job. The job exists only if the transaction commits.
// Arguments that cannot be encoded make the commit fail, and so does [MessageID].
func (d Definition[T]) EnqueueIn(tx *client.Tx, args T, opts ...Option) {
	switch rec, err := d.newRecord(args, opts); {
	case err != nil:
		tx.Fail(err)
	case slices.ContainsFunc(rec.Headers, func(h record.Header) bool { return h.Key == record.MessageIDHeader }):
		tx.Fail(status.New(status.InvalidArgument, "jobs.MessageID does not apply in a transaction, which is applied once as a whole: leave it out"))
	default:
		tx.Append(d.Topic, rec)
	}
}

func (d Definition[T]) newRecord(args T, opts []Option) (rec record.Record, err error) {
	rec.Value, err = d.encode(args)
	for _, o := range opts {
		o(&rec)
	}
	return rec, err
}

// NewJob returns a job on its first attempt, with empty transactions. A test can change its fields and pass it to a handler.
func (d Definition[T]) NewJob(args T) *Job[T] {
	return &Job[T]{Args: args, Info: Info{Topic: d.Topic, Queue: d.Queue, ID: "test", Attempt: 1, Tx: new(client.Tx), FailureTx: new(client.Tx)}}
}

// EnqueuedIn returns the arguments of the jobs of this kind in a transaction, or the error that would prevent its commit. It
// is for tests.
func (d Definition[T]) EnqueuedIn(tx *client.Tx) ([]T, error) {
	if err := tx.Err(); err != nil {
		return nil, err
	}
	var all []T
	for _, e := range tx.Effects() {
		if e.Kind != "append" || e.Topic != d.Topic {
			continue
		}
		var args T
		if err := d.decode(e.Value, &args); err != nil {
			return nil, err
		}
		all = append(all, args)
	}
	return all, nil
}
