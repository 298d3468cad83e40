package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// Append is one append on its way.
type Append struct {
	Batch   []byte
	Records int
	// Span is that of its keys, once it is Located: no valid key range without any.
	Span    keyspace.KeyRange
	Located bool
	// Write is a change of a key, of which the leader makes the batch. It is valid until Conclude.
	Write *KeyWrite
	Began quorum.Instant
	Done  func(Result, error)
	// Own: the broker itself waits for it.
	Own bool
	// Doubtful: an earlier try at another broker had no answer, and may be in the log.
	Doubtful bool
	// Fences is set if the append has no records and fences a producer's earlier sessions, see Fence.
	Fences bool
	// UploadKey is the idempotency key of the upload that the batch belongs to, if any.
	UploadKey string

	// numbered is set if the batch has a producer's sequences. messages are the records with an
	// identity of their own. condition, if not nil, must hold of the batch's key.
	numbered  *numbered
	messages  []producers.Message
	condition *condition
	// told: it is answered, and only the log is not done with it.
	told bool
	// whole, if not nil, is the append with what was left out of this one, see repeats.
	whole *Append
}

// Result is the answer to an append that was made.
type Result struct {
	AppendTime ident.Timestamp
	// Repeated: the records had been appended before, by an earlier try of their
	// producer. AppendTime is that of then, and zero if it is forgotten.
	Repeated bool
	// Version is that of the last record, as far as the batch was not cut, and Sum that
	// of a counter.
	Version keytable.Version
	Sum     int64
	// Cuts are hints: where to cut later batches, if KeyRanges was another number or
	// the batch went over a cut. Each is the first position after a cut; a lone 0
	// says that there are none.
	Cuts []ident.Position
	// BatchBytes is a hint: the topic wants later batches to be no larger; 0 if this one
	// was not.
	BatchBytes int
	// ShortWindow is set if the write has a message ID and its range had to drop IDs early. It is the
	// time for which the range still detects duplicates.
	ShortWindow time.Duration
}

// Size is what the append takes while it waits.
func (a *Append) Size() int64 {
	n := int64(len(a.Batch))
	if a.Write != nil {
		n += int64(len(a.Write.Key) + len(a.Write.Value))
	}
	if a.numbered != nil {
		n += numberedBytes * int64(len(a.numbered.records))
	}
	return n
}

// Producer has the producer fields of a batch or a change that is numbered, else nil.
func (a *Append) Producer() *batch.Producer {
	if a.numbered == nil {
		return nil
	}
	return &a.numbered.fields
}

// If is the condition of a batch as it was said.
func (a *Append) If() Condition {
	if a.condition == nil {
		return Condition{}
	}
	return a.condition.said
}

// Messages says whether records of the batch have an identity of their own.
func (a *Append) Messages() bool { return len(a.messages) > 0 }

// Answer is what an append is told.
type Answer struct {
	Append
	Result Result
	Err    error
}

// Conclude gives the memory of the append back, and what it is told; false if it was told
// already.
func (a *Answer) Conclude() (Result, error, bool) {
	defer a.numbered.release()
	if a.told {
		return Result{}, nil, false
	}
	if err := a.truly(a.Err); err != nil {
		return Result{}, err, true
	}
	return a.Result, nil, true
}

// Refuse is an answer to an append that no range has taken.
func Refuse(a *Append, err error) Answer { return Answer{Append: *a, Err: err} }

// answer tells an append its outcome when the lock is free.
func (r *Range) answer(a *Append, res Result, err error) {
	if r.answers == nil {
		if spare, ok := spareAnswers.Get().(*[]Answer); ok {
			r.answers = *spare
		}
	}
	r.answers = append(r.answers, Answer{*a, res, err})
}

var spareAnswers sync.Pool

// keptAnswers bounds a list whose memory is used again.
const keptAnswers = 1024

// Told takes back what Answers gave, when all were told.
func Told(answers []Answer) {
	if len(answers) > 0 && cap(answers) <= keptAnswers {
		clear(answers)
		spareAnswers.Put(new(answers[:0]))
	}
}

// Budget bounds the bytes of what waits. It is safe for concurrent use.
type Budget struct {
	limit int64
	used  atomic.Int64
}

// NewBudget is one of so many bytes.
func NewBudget(limit int64) *Budget { return &Budget{limit: limit} }

// take says whether there was room for n bytes, and counts them then.
func (b *Budget) take(n int64) bool {
	if b.used.Add(n) <= b.limit {
		return true
	}
	b.used.Add(-n)
	return false
}

// add counts n bytes that have to be kept, whatever the limit; of fewer than none they are free
// again.
func (b *Budget) add(n int64) { b.used.Add(n) }
