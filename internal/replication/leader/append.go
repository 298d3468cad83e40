package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/state/producers"
)

// AppendKind is the kind of request that an Append makes.
type AppendKind uint8

// The kinds of Append.
const (
	// AppendBatch appends the records of Append.Batch; see Accept.
	AppendBatch AppendKind = iota
	// AppendKeyOps executes Append.Ops, from which the leader builds a batch; see KeyBatch.
	AppendKeyOps
	// AppendDelivery applies Append.Delivery, from which the leader builds batches; see Deliver.
	AppendDelivery
	// AppendFence has no records, and only makes the range reject a producer's earlier sessions; see Fence.
	AppendFence
	// AppendKafka appends the batch of a Kafka producer to the range that the producer chose; see AcceptKafka.
	AppendKafka
	// AppendTxnStep logs Append.Step, a begin or a marker of a Kafka transaction; see TxnStep.
	AppendTxnStep
)

// Append is an append request in flight.
type Append struct {
	Batch   []byte
	Records int
	// Span is the smallest key range that contains the hashes of all keys in the batch. It is valid only if
	// Located is set and the batch has keys.
	Span    keyspace.KeyRange
	Located bool
	Kind    AppendKind
	// Ops, Single and Loads belong to AppendKeyOps. Ops lists the operations, such as puts and deletes. Single is set
	// if KeyWrite.Append created the append for one operation. Loads holds the current values of keys that the
	// operations need, which the driver has read from disk.
	Single bool
	Ops    []KeyWrite
	Loads  []Load
	Began  quorum.Instant
	Done   func(Result, error)
	// Delivery holds the effects of transactions that an AppendDelivery applies.
	Delivery *outbox.Delivery
	// Step belongs to AppendTxnStep.
	Step *kafkatxn.PartitionStep
	// Internal is set if the broker itself issued the append. It is not retried automatically.
	Internal bool
	// Ambiguous is set if an earlier attempt on another broker got no response and may be in the log.
	Ambiguous bool
	// WantIDs asks for Result.IDs of an AppendBatch. The append then waits for a quorum, whatever the topic's settings,
	// because a batch that has not committed can still be appended again at other offsets.
	WantIDs bool
	// Priority determines whether Batch may use the reserve of a full disk. Only the broker sets it, for records that it
	// builds itself. The leader derives the priority of key operations.
	Priority batch.Priority
	// UploadKey is the idempotency key of the upload that the batch belongs to, if any.
	UploadKey string
	// Accepted, if not nil, is set when the batch is passed to the log.
	Accepted *atomic.Bool

	// sequenced is set if the batch has producer sequence numbers. messages lists the records that have a
	// message ID. condition, if not nil, must hold for the batch's key.
	sequenced *sequenced
	messages  []producers.Message
	condition *condition
	// kafka belongs to AppendKafka.
	kafka *kafkaPiece
	// home is the first key position of the range to which the append was assigned, if assigned is set; see AssignTo.
	home     ident.Position
	assigned bool
	// partitions, if not 0, is the number of partitions among which an idempotent batch is divided; see Routes.FixGeneration.
	partitions uint16
	// acked is set if the client was acknowledged as soon as the leader's own replica was durable, and the
	// append has yet to commit.
	acked bool
	// returned is set when a key operation is retried because it was rolled back after the client had been
	// acknowledged. The log is then known to contain no earlier attempt of it.
	returned bool
	// retriedForSpace is set once the append has been retried after a full disk rejected it.
	retriedForSpace bool
	// shortened is set when splitByPriority has removed operations, so that the rest must be evaluated again.
	shortened bool
	// original is the append as the client sent it, if records with duplicate message IDs have since been
	// removed from the batch. Otherwise it is nil.
	original *Append
}

// Result is the response to a successful append.
type Result struct {
	AppendTime ident.Timestamp
	// Duplicate is set if an earlier attempt had already appended the records. AppendTime is then the time of
	// that attempt, or zero if it is no longer known.
	Duplicate bool
	// Version is the version of the last record, unless the batch was split across ranges. Sum is a counter's
	// value after the write.
	Version keyindex.Version
	Sum     int64
	// Keys holds the outcomes of the first operations in Append.Ops: at least one, but not necessarily all.
	// Ambiguous is set if an earlier attempt on another broker got no response and may be in the log.
	Keys      []KeyOutcome
	Ambiguous bool
	// Cuts holds the boundaries between the topic's key ranges, at which the client should split later batches.
	// It is set if the client assumed the wrong number of ranges, or if this batch spanned several. Each
	// element is the first key hash of a range; a single 0 means that there is only one range.
	Cuts []ident.Position
	// Partitioner names the partitioner of a topic with partitions.
	Partitioner string
	// BatchBytes is the topic's preferred maximum batch size, if this batch exceeded it, and otherwise 0.
	BatchBytes int
	// ShortWindow is the effective deduplication window, if the write has a message ID and its range had to
	// evict IDs before the configured window ended. Otherwise it is zero.
	ShortWindow time.Duration
	// IDs holds the ID of each record if Append.WantIDs is set. A duplicate has the ID of its original, or "" if that is
	// no longer known.
	IDs []string
	// Dropped holds the sorted indexes of the records that were not stored because of their message IDs.
	Dropped []uint32
	// KafkaOffset is the offset in its partition of the first record of an AppendKafka. It is -1 if
	// other records lie between the batch's pieces.
	KafkaOffset int64
	// Receipt is the result of a delivery.
	Receipt *outbox.Receipt
}

// Size returns the approximate memory that the append uses while it is queued.
func (a *Append) Size() int64 {
	n := int64(len(a.Batch) + a.kafka.laterBytes())
	for i := range a.Ops {
		n += int64(len(a.Ops[i].Key) + len(a.Ops[i].Value))
	}
	if a.Kind == AppendDelivery {
		n += int64(a.Delivery.Size())
	}
	if a.sequenced != nil {
		n += sequencedRecordBytes * int64(len(a.sequenced.records))
	}
	return n
}

// Producer returns the producer fields of an idempotent append, or nil.
func (a *Append) Producer() *batch.Producer {
	switch {
	case a.Kind == AppendKafka && a.kafka.mark.Idempotent():
		return new(a.kafka.mark.Producer())
	case a.sequenced == nil:
		return nil
	}
	return &a.sequenced.fields
}

// If returns the append's condition as it was passed to SetCondition.
func (a *Append) If() keyindex.Condition {
	if a.condition == nil {
		return keyindex.Condition{}
	}
	return a.condition.requested
}

// Completion is a finished append and its outcome.
type Completion struct {
	Append
	Result Result
	Err    error
}

// Finish releases the append's pooled memory and returns the values to pass to its Done callback. It returns
// false if the append was already acknowledged.
func (a *Completion) Finish() (Result, error, bool) {
	defer a.sequenced.release()
	if a.acked {
		return Result{}, nil, false
	}
	if err := a.markAmbiguous(a.Err); err != nil {
		return Result{}, err, true
	}
	res := &a.Result
	res.Ambiguous = res.Ambiguous || a.Ambiguous
	for i := 0; a.Ambiguous && i < len(res.Keys); i++ {
		a.Ops[i].markAmbiguous(&res.Keys[i])
	}
	if a.Single && len(res.Keys) > 0 {
		out := &res.Keys[0]
		res.Version, res.Sum, res.Duplicate, res.AppendTime = out.Version, out.Sum, out.Duplicate, out.Written
		if out.Err != nil {
			return Result{}, out.Err, true
		}
	}
	return *res, nil, true
}

// Reject returns the Completion of an append that failed before any range accepted it.
func Reject(a *Append, err error) Completion { return Completion{Append: *a, Err: err} }

// complete records an append's outcome. The code that drives the Leader delivers it after releasing the range's
// lock.
func (r *Leader) complete(a *Append, res Result, err error) {
	if r.completions == nil {
		if spare, ok := completionPool.Get().(*[]Completion); ok {
			r.completions = *spare
		}
	}
	r.completions = append(r.completions, Completion{*a, res, err})
}

var completionPool sync.Pool

// maxPooledCompletions is the largest capacity of a Completion slice that is kept for reuse.
const maxPooledCompletions = 1024

// RecycleCompletions returns a slice from Leader.Completions to the pool. Call it after running all the
// callbacks.
func RecycleCompletions(answers []Completion) {
	if len(answers) > 0 && cap(answers) <= maxPooledCompletions {
		clear(answers)
		completionPool.Put(new(answers[:0]))
	}
}

// Budget limits the total bytes of queued appends. It is safe for concurrent use.
type Budget struct {
	limit int64
	used  atomic.Int64
}

// NewBudget returns a Budget of limit bytes.
func NewBudget(limit int64) *Budget { return &Budget{limit: limit} }

// tryAcquire reserves n bytes and reports whether they fit within the limit.
func (b *Budget) tryAcquire(n int64) bool {
	if b.used.Add(n) <= b.limit {
		return true
	}
	b.used.Add(-n)
	return false
}

// add reserves n bytes regardless of the limit. A negative n releases bytes.
func (b *Budget) add(n int64) { b.used.Add(n) }

// Appended returns the number of records that the append has added to the log, given its result.
func (a *Append) Appended(res *Result) (records int) {
	if batch.IsThinned(a.Batch) { // a.Records counts its offsets
		h, _ := batch.ParseHeader(a.Batch)
		return h.Records()
	}
	if a.Kind != AppendKeyOps {
		return a.Records + a.kafka.laterRecords()
	}
	for i := range res.Keys {
		if res.Keys[i].Stored > 0 && !res.Keys[i].Duplicate {
			records++
		}
	}
	return records
}

// AppendedBytes returns the size of the append's data in the log, which for a delivery is an estimate.
func (a *Append) AppendedBytes() int {
	if a.Kind == AppendDelivery {
		return a.Delivery.Size()
	}
	return len(a.Batch) + a.kafka.laterBytes()
}
