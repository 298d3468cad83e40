package jsonl

import (
	"strconv"
	"time"

	"github.com/quirelog/quire/record"
)

// Item is a cache entry. Expires is zero if it does not expire.
type Item struct {
	Key, Value       []byte
	Version          string
	Expires, Written time.Time
}

// AppendItem appends a cache entry as a JSON object. kind, if not empty, is the type of a watch event and is
// written as the field "type".
func AppendItem(dst []byte, kind string, i *Item) []byte {
	dst = append(dst, '{')
	if kind != "" {
		dst = append(AppendString(append(dst, `"type":`...), kind), ',')
	}
	dst = AppendBytes(append(dst, `"key":`...), i.Key)
	dst = AppendValue(append(dst, `,"value":`...), i.Value)
	dst = append(AppendString(append(dst, `,"version":`...), i.Version), `,"expires":`...)
	if i.Expires.IsZero() {
		dst = append(dst, "null"...)
	} else {
		dst = AppendTime(dst, i.Expires)
	}
	return append(AppendTime(append(dst, `,"written":`...), i.Written), '}')
}

// Sum is the value of a counter. A nil Key is omitted from the JSON, as in the response for a single counter.
type Sum struct {
	Key     []byte
	Sum     int64
	Deleted bool
	Expires time.Time
}

// AppendSum appends a counter as a JSON object.
func AppendSum(dst []byte, s *Sum) []byte {
	dst = append(dst, '{')
	if s.Key != nil {
		dst = append(AppendBytes(append(dst, `"key":`...), s.Key), ',')
	}
	dst = strconv.AppendInt(append(dst, `"sum":`...), s.Sum, 10)
	if s.Deleted {
		dst = append(dst, `,"deleted":true`...)
	}
	if !s.Expires.IsZero() {
		dst = AppendTime(append(dst, `,"expires":`...), s.Expires)
	}
	return append(dst, '}')
}

// Job is a record delivered by a queue.
type Job struct {
	Receipt string
	Attempt int
	Record  *record.Record
	ID      string
	// Counter is set if the record is a change of a counter. Redriven is set for a dead letter that has returned to its queue.
	Counter, Redriven bool
	// MaxAttempts is 0 if there is no limit.
	MaxAttempts int
	LastAttempt bool
}

// AppendJob appends a job as a JSON object, which includes all fields of its record.
func AppendJob(dst []byte, j *Job) []byte {
	dst = AppendString(append(dst, `{"receipt":`...), j.Receipt)
	dst = strconv.AppendInt(append(dst, `,"attempt":`...), int64(j.Attempt), 10)
	if dst = appendMembers(dst, j.Record, j.Counter); j.Redriven {
		dst = append(dst, `,"redriven":true`...)
	}
	if j.MaxAttempts > 0 {
		dst = strconv.AppendInt(append(dst, `,"max_attempts":`...), int64(j.MaxAttempts), 10)
	}
	if j.LastAttempt {
		dst = append(dst, `,"last_attempt":true`...)
	}
	return append(AppendString(append(dst, `,"id":`...), j.ID), '}')
}

// Letter is a dead letter: a record that a queue has stopped delivering.
type Letter struct {
	ID       string
	Attempts int
	Died     time.Time
	Record   *record.Record
	Reason   string
	RecordID string
	Errors   []JobError
	// Counter is set if the record is a change of a counter.
	Counter bool
}

// AppendLetter appends a dead letter as a JSON object, which includes all fields of its record.
func AppendLetter(dst []byte, l *Letter) []byte {
	dst = AppendString(append(dst, `{"id":`...), l.ID)
	dst = strconv.AppendInt(append(dst, `,"attempts":`...), int64(l.Attempts), 10)
	dst = AppendTime(append(dst, `,"died":`...), l.Died)
	dst = appendMembers(dst, l.Record, l.Counter)
	dst = AppendString(append(appendErrors(dst, l.Errors), `,"reason":`...), l.Reason)
	return append(AppendString(append(dst, `,"record_id":`...), l.RecordID), '}')
}

// appendMembers appends the fields of a record to an open JSON object that already has at least one field.
func appendMembers(dst []byte, rec *record.Record, counter bool) []byte {
	at := len(dst)
	if counter {
		dst = AppendCounterRecord(dst, rec, "")
	} else {
		dst = AppendRecord(dst, rec, "")
	}
	dst[at] = ','
	return dst[:len(dst)-1]
}
