package client

import (
	"fmt"
	"time"
)

// From is the position at which a reader starts. The zero value is [FromStart].
type From struct {
	kind   fromKind
	time   time.Time
	cursor string
}

type fromKind uint8

const (
	fromStart fromKind = iota
	fromEnd
	fromTime
	fromCursor
)

// FromStart returns the position of the oldest retained record.
func FromStart() From { return From{} }

// FromEnd returns the position after the newest record, so that only new records are read.
func FromEnd() From { return From{kind: fromEnd} }

// FromTime returns the position of the first record that the broker appended at or after t.
func FromTime(t time.Time) From { return From{kind: fromTime, time: t} }

// FromCursor returns the position saved in cursor, to resume exactly where an earlier reader stopped.
func FromCursor(cursor string) From { return From{kind: fromCursor, cursor: cursor} }

// String describes f for logging.
func (f From) String() string {
	switch f.kind {
	case fromEnd:
		return "end"
	case fromTime:
		return f.time.Format(time.RFC3339Nano)
	case fromCursor:
		return fmt.Sprintf("cursor %s", f.cursor)
	default:
		return "start"
	}
}
