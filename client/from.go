package client

import (
	"fmt"
	"time"
)

// From is the position at which a reader starts. The zero value is [Start].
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

// Start returns the position of the oldest retained record.
func Start() From { return From{} }

// End returns the position after the newest record, so that only new records are read.
func End() From { return From{kind: fromEnd} }

// At returns the position of the first record that the broker appended at or after t.
func At(t time.Time) From { return From{kind: fromTime, time: t} }

// Cursor returns the position saved in cursor, to resume exactly where an earlier reader stopped.
func Cursor(cursor string) From { return From{kind: fromCursor, cursor: cursor} }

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
