package jsonl

import (
	"strconv"
	"time"

	"github.com/quirelog/quire/record"
)

// Peeked is a job of a queue, viewed without claiming it.
type Peeked struct {
	ID string
	// Attempt is the number of deliveries so far, and Until is when the lease or the delay ends, or zero.
	Attempt  int
	Until    time.Time
	Consumer string
	Errors   []JobError
	Record   *record.Record
	// Counter is set if the record is a change of a counter.
	Counter bool
	// Unreadable is the reason why the record cannot be read, if so. It then replaces the record's fields.
	Unreadable string
	// Unread is set if the queue has not read the job yet, and MayBeBlocked if not all earlier jobs were checked for its key.
	Unread, MayBeBlocked bool
}

// AppendPeeked appends p as a JSON object, which includes all fields of its record.
func AppendPeeked(dst []byte, p *Peeked) []byte {
	dst = AppendString(append(dst, `{"id":`...), p.ID)
	dst = strconv.AppendInt(append(dst, `,"attempt":`...), int64(p.Attempt), 10)
	if !p.Until.IsZero() {
		dst = AppendTime(append(dst, `,"until":`...), p.Until)
	}
	if p.Unread {
		dst = append(dst, `,"unread":true`...)
	}
	if p.MayBeBlocked {
		dst = append(dst, `,"may_be_blocked":true`...)
	}
	if p.Consumer != "" {
		dst = AppendString(append(dst, `,"consumer":`...), p.Consumer)
	}
	if dst = appendErrors(dst, p.Errors); p.Unreadable != "" {
		return append(AppendString(append(dst, `,"unreadable":`...), p.Unreadable), '}')
	}
	return append(appendMembers(dst, p.Record, p.Counter), '}')
}
