package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A job keeps the errors of its last attempts. They are stored with each copy of its record: in a run, in a dead letter and
// after a redrive. The state has only those that occurred since the record was last copied, so a parked job costs it nothing,
// and neither does one that has been recalled. The caller joins the two parts; see JoinErrors.
//
// Jobs tend to fail for the same reason, so the state has each distinct text once. If the texts grow nevertheless, the
// retries are parked early. Only ready and leased jobs cannot leave memory, and their texts are truncated as a last resort.

const (
	// MaxErrors is the number of errors that a job keeps.
	MaxErrors = 5

	// Once the texts in memory have parkErrorBytes, even short waits are parked, and from urgentErrorBytes without delay.
	parkErrorBytes   = 32 << 10
	urgentErrorBytes = 256 << 10
	// Once they have truncateErrorBytes, further texts are truncated to shortReason. At twice that size, a job that fails
	// also drops its earlier errors.
	truncateErrorBytes = 1 << 20
	shortReason        = 128
)

// JobError describes a failed attempt.
type JobError struct {
	Attempt uint32
	Time    ident.Timestamp
	// Consumer is empty if the holder of the lease is unknown.
	Consumer, Reason string
}

// JoinErrors returns the last errors of a job, given those that a copy of its record has and those in the state. The two
// can overlap, and the copy then has the full text.
func JoinErrors(copied, recent []JobError) []JobError {
	all := slices.Clone(copied)
	for _, e := range recent {
		if !slices.ContainsFunc(copied, func(c JobError) bool { return c.Attempt == e.Attempt && c.Time == e.Time }) {
			all = append(all, e)
		}
	}
	return all[max(len(all)-MaxErrors, 0):]
}

// errorList holds the errors of an open record. It is immutable.
type errorList struct {
	errors []JobError
	// texts has the numbers of each error's consumer and reason in the state's textTable.
	texts [MaxErrors][2]uint32
}

func (r *record) errors() []JobError {
	if r.errorList == nil {
		return nil
	}
	return r.errorList.errors
}

// jobErrors is the part of a State that keeps errors.
type jobErrors struct {
	// origin is the cluster time at which the queue's clock was 0. Until it is set, no error is noted.
	origin ident.Timestamp
	texts  textTable
	// records counts the open records that have errors.
	records int
	// unerased is true if this or an earlier version of the state has had an error since MarkErrorsErased.
	unerased bool
}

// KeepErrors makes the queue note the errors of failed attempts, which needs feature.JobErrors. Call it regularly with the
// current time on both clocks.
func (s *State) KeepErrors(now time.Duration, day ident.Timestamp) { s.errors.origin = day.Add(-now) }

// Errors returns the errors of the open record at p that no copy of it has, oldest first. The caller must not modify them.
func (s *State) Errors(p keyindex.Place) []JobError {
	if r := s.records[p]; r != nil {
		return r.errors()
	}
	return nil
}

// noteFailure counts the failure of r's current attempt, and adds it to r's errors.
func (s *State) noteFailure(r *record, now time.Duration, reason string) {
	s.outcomes.at(now).failed++
	if s.errors.origin != 0 {
		e := JobError{Attempt: r.attempts, Time: s.errors.origin.Add(now), Consumer: s.consumerName(r.holder), Reason: reason}
		s.errors.replace(r, append(slices.Clone(r.errors()), e))
	}
}

// AdoptErrors moves the errors of a copy of the open record at p into the state, because the copy is about to be deleted.
func (s *State) AdoptErrors(p keyindex.Place, copied []JobError) {
	if r := s.records[p]; r != nil {
		s.errors.replace(r, JoinErrors(copied, r.errors()))
	}
}

// ForgetErrors drops the errors and reasons of the open records that have no copy and are removed from the log.
func (s *State) ForgetErrors(removed func(keyindex.Place) bool) {
	for r := s.first; r != nil; r = r.next {
		if !r.hasCopy() && removed(r.place) {
			s.errors.replace(r, nil)
			delete(s.reasons, r.place)
		}
	}
}

// HasUnerasedErrors reports whether errors may be in the state, or in a snapshot from which its stored form is derived.
func (s *State) HasUnerasedErrors() bool { return s.errors.unerased }

// MarkErrorsErased notes that no earlier version of the state is stored any longer.
func (s *State) MarkErrorsErased() { s.errors.unerased = s.errors.records > 0 }

// replace gives an open record other errors, within the limits. It takes ownership of the slice.
func (j *jobErrors) replace(r *record, errors []JobError) {
	j.release(r)
	count, length := MaxErrors, MaxReason
	if j.texts.bytes >= truncateErrorBytes {
		length = shortReason
	}
	if j.texts.bytes >= 2*truncateErrorBytes {
		count = 1
	}
	j.retain(r, slices.Delete(errors, 0, max(len(errors)-count, 0)), length)
}

// retain sets the errors of a record that holds no texts. It takes ownership of the slice, and truncates new texts to the
// given length.
func (j *jobErrors) retain(r *record, errors []JobError, length int) {
	if r.errorList = nil; len(errors) == 0 {
		return
	}
	r.errorList = &errorList{errors: errors}
	for i := range errors {
		e, numbers := &errors[i], &r.errorList.texts[i]
		numbers[0], e.Consumer = j.texts.retain(e.Consumer, length)
		numbers[1], e.Reason = j.texts.retain(e.Reason, length)
	}
	j.records, j.unerased = j.records+1, true
}

// release frees the texts of a record. It keeps its list, because it may be added to the queue again.
func (j *jobErrors) release(r *record) {
	if r.errorList == nil {
		return
	}
	for _, numbers := range r.errorList.texts {
		j.texts.release(numbers[0])
		j.texts.release(numbers[1])
	}
	j.records--
}
