package durablestream

import (
	"slices"
	"strings"
	"time"
)

// Append is a request to append data, to close the stream, or both.
type Append struct {
	// Data is the number of data records to append.
	Data        int
	ContentType string
	Close       bool
	// Sequence is the value of the optional Stream-Seq request header. It must sort bytewise after the previous
	// append's value.
	Sequence string
	// Producer, if not nil, identifies the request so that retries are deduplicated.
	Producer *Producer
}

// Reason is the cause of a Rejection.
type Reason uint8

// Reasons for rejecting a request.
const (
	// ConfigMismatch means that the stream exists with a different configuration.
	ConfigMismatch Reason = iota + 1
	// Closed means that the stream accepts no more appends.
	Closed
	// TypeMismatch means that the stream has a different content type.
	TypeMismatch
	// OldSequence means that the request's Stream-Seq header is not greater than the last one that the stream
	// accepted.
	OldSequence
	// Fenced means that the producer has started a newer epoch, which Rejection.Known holds.
	Fenced
	// EpochStart means that the first request of a new epoch does not have sequence number 0.
	EpochStart
	// SequenceGap means that earlier requests of the producer are missing. Rejection.Known holds the last
	// accepted one.
	SequenceGap
	// TooManyParts means that the fork would inherit data from more than MaxParts streams.
	TooManyParts
)

// Rejection is the error for a request that the stream's state does not allow.
type Rejection struct {
	Reason Reason
	Known  Producer
}

func (r *Rejection) Error() string {
	return map[Reason]string{
		ConfigMismatch: "the stream already exists with a different configuration",
		Closed:         "the stream is closed",
		TypeMismatch:   "the stream has a different content type",
		OldSequence:    "Stream-Seq must be greater than the stream's last Stream-Seq",
		Fenced:         "the producer was fenced by a newer epoch",
		EpochStart:     "a new producer epoch must start with Producer-Seq 0",
		SequenceGap:    "gap in Producer-Seq: earlier requests from this producer are missing",

		TooManyParts: "the chain of forks exceeds the maximum depth",
	}[r.Reason]
}

// Append returns the state after an append, or a *Rejection. duplicate is set if the request was already
// applied, in which case nothing needs to be written.
func (s *Stream) Append(a *Append, now time.Time) (next State, duplicate bool, err error) {
	var refused *Rejection
	if a.Producer != nil {
		if duplicate, refused = s.checkProducer(a.Producer); duplicate {
			return s.State, true, nil
		}
	}
	switch {
	case refused != nil && refused.Reason == Fenced:
		return s.State, false, refused
	case s.Closed && a.Data == 0 && a.Producer == nil:
		return s.State, true, nil
	case s.Closed:
		return s.State, false, &Rejection{Reason: Closed}
	case a.Data > 0 && !sameType(a.ContentType, s.ContentType):
		return s.State, false, &Rejection{Reason: TypeMismatch}
	case refused != nil:
		return s.State, false, refused
	case a.Sequence != "" && a.Sequence <= s.Sequence:
		return s.State, false, &Rejection{Reason: OldSequence}
	}
	next = s.next(a.Data)
	next.renewExpiry(now)
	if a.Sequence != "" {
		next.Sequence = a.Sequence
	}
	if a.Producer != nil {
		next.Producers = slices.DeleteFunc(next.Producers, func(p Producer) bool { return p.ID == a.Producer.ID })
		next.Producers = append(next.Producers, *a.Producer)
		next.Producers = next.Producers[max(len(next.Producers)-MaxProducers, 0):]
	}
	if a.Close {
		next.Closed = true
	}
	return next, false, nil
}

// LookupProducer returns the last accepted request of a producer. For an unknown producer it returns sequence
// number -1 and false.
func (s *State) LookupProducer(id string) (p Producer, known bool) {
	i := slices.IndexFunc(s.Producers, func(p Producer) bool { return p.ID == id })
	if i < 0 {
		return Producer{ID: id, Sequence: -1}, false
	}
	return s.Producers[i], true
}

// checkProducer compares a request's epoch and sequence number with the producer's last accepted request. It
// reports a duplicate or a rejection, or neither if the request is the next in sequence.
func (s *Stream) checkProducer(p *Producer) (duplicate bool, refused *Rejection) {
	last, known := s.LookupProducer(p.ID)
	switch {
	case known && p.Epoch < last.Epoch:
		return false, &Rejection{Reason: Fenced, Known: last}
	case known && p.Epoch > last.Epoch && p.Sequence != 0:
		return false, &Rejection{Reason: EpochStart, Known: last}
	case known && p.Epoch > last.Epoch:
		return false, nil
	case p.Sequence <= last.Sequence:
		return true, nil
	case p.Sequence > last.Sequence+1:
		return false, &Rejection{Reason: SequenceGap, Known: last}
	}
	return false, nil
}

// sameType reports whether two content types are equal, ignoring case and parameters.
func sameType(a, b string) bool { return MediaType(a) == MediaType(b) }

// MediaType returns a content type in lower case and without its parameters.
func MediaType(contentType string) string {
	kind, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(kind))
}

// IsJSON reports whether a stream with this content type holds JSON messages.
func IsJSON(contentType string) bool { return MediaType(contentType) == "application/json" }
