package producers

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// Decision is what the leader must do with a batch.
type Decision uint8

// The decisions.
const (
	// Reject means that the batch fails with Evaluation.Err.
	Reject Decision = iota
	// Append means that the leader appends the batch and then calls Accept.
	Append
	// Duplicate means that the whole batch was appended before. The leader responds with Evaluation.Results.
	Duplicate
)

// RecordStatus is what a range knows about one sequence number.
type RecordStatus uint8

// The record statuses.
const (
	// NotKnown means that the range has no record with this sequence number.
	NotKnown RecordStatus = iota
	// Appended means that the record is in the log at Result.Place.
	Appended
	// BelowFloor means that the sequence number is at or below the producer's floor (its low watermark). The
	// client has finished with the record, so the range no longer keeps its result.
	BelowFloor
)

// Result is the status of one record of a batch.
type Result struct {
	Status RecordStatus
	Place  Place // valid if Status is Appended
}

// Evaluation is the result of State.Evaluate.
type Evaluation struct {
	Decision Decision
	// Results has one element per record, for duplicates and partial duplicates.
	Results []Result
	// Err is the reason for a rejection. Evaluate lists the codes.
	Err *status.Error
}

func reject(code status.Code, format string, args ...any) Evaluation {
	return Evaluation{Err: status.New(code, format, args...)}
}

// Evaluate decides whether an idempotent producer's batch should be appended at the given log time. It does not
// change the state. A rejection has one of these codes:
//
//   - invalid_argument: the producer fields and the records are inconsistent
//   - producer_fenced: a newer session of the producer has started
//   - partial_duplicate: only some records are in the log; Results shows which
//   - window_full: the producer has too many sequence numbers above its low
//     watermark (MaxWindow), or too many distinct key ranges (MaxEntries)
//   - out_of_order: an earlier record that may still arrive is not in the log
//   - limit_reached: the range has too many other producers (MaxProducers), or no memory for another
func (s *State) Evaluate(h *batch.Producer, records []Record, now ident.Timestamp) Evaluation {
	s.mustBeComplete()
	if err := s.check(h, records); err != nil {
		return reject(status.InvalidArgument, "%w", err)
	}
	p := s.live(h.ID, now)
	if err := s.checkSession(p, h.Session, false, now); err != nil {
		return Evaluation{Err: err}
	}
	if p.continuedBy(h, records) {
		return Evaluation{Decision: Append}
	}
	j := evaluator{entries: s.session(p, h.Session)}
	switch known := j.lookUp(records); {
	case known == len(records):
		return Evaluation{Decision: Duplicate, Results: j.results}
	case known > 0:
		v := reject(status.PartialDuplicate, "%d of %d records were already appended", known, len(records))
		v.Results = j.results
		return v
	}
	before := len(j.entries)
	j = evaluator{entries: s.next(p, h)}
	if n := len(j.entries); n > before && n > MaxEntries {
		return reject(status.WindowFull, "the producer's deduplication state would track %d key ranges, maximum is %d", n, MaxEntries)
	}
	if size := j.window(records); size > MaxWindow {
		return reject(status.WindowFull, "tracking the producer's sequence numbers above %d for deduplication would need %d bytes, maximum is %d", h.Floor, size, MaxWindow)
	}
	if !j.continues(h) {
		return reject(status.OutOfOrder, "sequence %d is missing from the log and must be appended before %d", h.Prev, h.First)
	}
	return Evaluation{Decision: Append}
}

// continuedBy reports whether a batch can take the fast path, which avoids decoding the stored sequence
// numbers. That requires that the producer is tracked for a single key range, that the batch is next in
// sequence, and that the encoded sequence numbers stay well below MaxWindow bytes.
func (p *producer) continuedBy(h *batch.Producer, records []Record) bool {
	if p == nil || p.session != h.Session || len(p.entries) != 1 {
		return false
	}
	e := &p.entries[0]
	return h.KeyRange.Contains(e.keyRange.First) && h.KeyRange.Contains(e.keyRange.Last) &&
		h.First > e.top && (h.Prev == e.top || h.Prev <= max(e.floor, h.Floor)) &&
		len(e.set)+2*firstRunBytes+runBytes*(len(records)+1) <= MaxWindow // leaves space to re-encode the oldest sequence numbers
}

// evaluator checks a batch against the sequence numbers that a producer has already appended, which it decodes
// on demand.
type evaluator struct {
	entries []entry
	decoded [][]run // the appended sequence numbers for each key range; nil until needed
	results []Result
}

// runs returns the appended sequence numbers of the producer's i-th key range, as runs of consecutive numbers.
func (j *evaluator) runs(i int) []run {
	if j.decoded == nil {
		j.decoded = make([][]run, len(j.entries))
	}
	if j.decoded[i] == nil {
		j.decoded[i] = j.entries[i].runs()
	}
	return j.decoded[i]
}

// lookUp finds out which records of a batch were already appended, stores the outcome for each in j.results,
// and returns the number of duplicates.
func (j *evaluator) lookUp(records []Record) (known int) {
	if !slices.ContainsFunc(j.entries, func(e entry) bool { return records[0].Sequence <= e.top }) {
		return 0 // every record is above the highest known sequence number
	}
	j.results = make([]Result, len(records))
	for i, r := range records {
		e := find(j.entries, r.Position)
		if r.Sequence <= j.entries[e].floor {
			j.results[i].Status = BelowFloor
			known++
		} else if place, ok := search(j.runs(e), r.Sequence); ok {
			j.results[i] = Result{Appended, place}
			known++
		}
	}
	return known
}

// continues reports whether a batch is in order. It is if the producer's preceding record, with sequence number
// h.Prev, has been appended or is at or below the producer's low watermark.
//
// That record's key lies somewhere in the batch's key range, so the check must pass in every separately tracked
// key range within it. One is not enough: before a merge, the record may have arrived in its own range while an
// earlier record was still missing from another. The low watermark sent with the batch counts too, and equals
// h.Prev when no earlier record is outstanding.
func (j *evaluator) continues(h *batch.Producer) bool {
	for i := range j.entries {
		if e := &j.entries[i]; e.inside(h) && h.Prev > e.floor && h.Prev != e.top {
			if _, ok := search(j.runs(i), h.Prev); !ok {
				return false
			}
		}
	}
	return true
}

// worstCasePlace is a log location for size estimates. It differs greatly from any real location in every
// field, so it has the longest delta encoding.
var worstCasePlace = Place{Range: 1 << 62, Epoch: 1 << 62, Offset: 1 << 62, AppendTime: -1 << 62, Sum: 1 << 62}

// window returns an upper bound on the bytes needed to encode the producer's tracked sequence numbers after the
// records are added, in whichever key range needs the most. The bound holds wherever in the log the records are
// appended.
func (j *evaluator) window(records []Record) (size int) {
	for i := range j.entries {
		e := &j.entries[i]
		// Most batches are far below the limit, so a rough bound is enough.
		if most := len(e.set) + firstRunBytes + runBytes*len(records); most <= MaxWindow && records[0].Sequence > e.top {
			size = max(size, most)
			continue
		}
		if runs := runsIn(nil, e.keyRange, records, worstCasePlace); len(runs) > 0 {
			size = max(size, len(appendRuns(nil, e.floor, Place{}, union(j.runs(i), runs))))
		}
	}
	return size
}

// runBytes is the maximum encoded size of a run of consecutive sequence numbers: two integers and a counter
// sum. The first run of a batch needs up to firstRunBytes more for its log location.
const (
	runBytes      = 3 * binary.MaxVarintLen64
	firstRunBytes = 4 * binary.MaxVarintLen64
)

func (s *State) mustBeComplete() {
	if s.pending != nil {
		panic(fmt.Sprintf("producers: state used after loading only %d parts of a snapshot", s.pending.parts))
	}
}
