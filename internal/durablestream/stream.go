// Package durablestream decides what becomes of the requests of Durable Streams, an open protocol over HTTP
// (https://github.com/durable-streams/durable-streams).
//
// A stream is a key of a log. What a request appends ends with a record that has the State of the stream from then
// on: data and state are written together, and the newest record of the key has all that the next request needs. The
// package is pure.
package durablestream

import (
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/ident"
)

// Topic is the log that holds the streams of a tenant.
const Topic = "streams"

// StateHeader is the only header of a record that holds a State or a list of forks. Data records have no headers.
const StateHeader = "quire-stream"

// State is what a stream remembers.
type State struct {
	Config
	// Asked is what the client has said of a fork. The rest is as it was with the stream that it forks.
	Asked *Config `json:"asked,omitempty"`
	// Ends is when the stream is gone unless somebody uses it before, in milliseconds of Unix time; 0 is never.
	Ends    int64 `json:"ends,omitempty"`
	Deleted bool  `json:"deleted,omitempty"`
	// Sequence is the last Stream-Seq.
	Sequence string `json:"sequence,omitempty"`
	// Producers are those that were heard of last, in that order.
	Producers []Producer `json:"producers,omitempty"`
	// Data counts the records with data that stand before this one and were appended with it.
	Data int `json:"data,omitempty"`
	// Begin is the place of the first record of the stream, and Tail the offset of its newest data. Where they are
	// zero, they follow from the place of this record.
	Begin Offset `json:"begin,omitzero"`
	Tail  Offset `json:"tail,omitzero"`
	Fork
}

// Config is what a client says of a stream when it creates it.
type Config struct {
	ContentType string `json:"content_type,omitempty"`
	// TTL is for how many seconds the stream is there after its last use, and ExpiresAt until when, whatever happens.
	TTL       int64  `json:"ttl,omitempty"`
	ExpiresAt string `json:"expires_at,omitempty"`
	Closed    bool   `json:"closed,omitempty"`
	// From is the name of the stream that a fork continues, from an offset of that on, and so many bytes or messages
	// of what comes next there.
	From       string `json:"from,omitempty"`
	FromOffset string `json:"from_offset,omitempty"`
	FromNext   int64  `json:"from_next,omitempty"`
}

// same says whether the stream is as it is asked for.
func (s *State) same(c *Config) bool {
	asked := s.Config
	if s.Asked != nil {
		asked = *s.Asked
	}
	asked.Closed = s.Closed
	if strings.EqualFold(asked.ContentType, c.ContentType) {
		asked.ContentType = c.ContentType
	}
	return asked == *c
}

// Producer is the last request of a producer that was taken.
type Producer struct {
	ID       string `json:"id"`
	Epoch    int64  `json:"epoch"`
	Sequence int64  `json:"sequence"`
}

// MaxProducers is how many producers a stream remembers. Whoever was silent for longest is forgotten.
const MaxProducers = 100

// Stream is a key as its newest record has it.
type Stream struct {
	State
	Name string
	// At is the version of that record, zero if there is none.
	At Offset
}

// Live says whether the stream is there.
func (s *Stream) Live(now time.Time) bool {
	return s.At != Offset{} && !s.Deleted && (s.Ends == 0 || now.UnixMilli() < s.Ends)
}

// End is the offset behind the newest data.
func (s *Stream) End() Offset {
	if s.Tail != (Offset{}) {
		return s.Tail
	}
	return s.shifted(s.At)
}

// begin is the place of the first record.
func (s *Stream) begin() Offset {
	if s.Begin != (Offset{}) {
		return s.Begin
	}
	return Offset{Epoch: s.At.Epoch, Offset: s.At.Offset - ident.Offset(s.Data)}
}

// Create gives the state of a new stream, with so many records of data. It says exists if the stream is there as it
// is asked for.
func (s *Stream) Create(c Config, data int, now time.Time) (next State, exists bool, err error) {
	if s.Live(now) {
		if !s.same(&c) {
			return s.State, false, &Refusal{Reason: OtherConfig}
		}
		return s.State, true, nil
	}
	next = State{Config: c, Data: data}
	next.use(now)
	return next, false, nil
}

// use has a stream with a TTL stay. It stays a quarter longer than that says, so that not every reading has to write
// down that there was one.
func (s *State) use(now time.Time) {
	if s.TTL > 0 {
		s.Ends = now.UnixMilli() + s.lifetime()*1250
	} else if at, err := time.Parse(time.RFC3339, s.ExpiresAt); err == nil {
		s.Ends = max(at.UnixMilli(), 1) // 0 would mean never
	}
}

// maxLifetimeSeconds is about 35,000 years. A longer TTL would overflow in milliseconds.
const maxLifetimeSeconds = 1 << 40

// lifetime returns the TTL to compute with, in seconds.
func (s *State) lifetime() int64 { return min(s.TTL, maxLifetimeSeconds) }

// Read gives the state that has to be written since the stream is read, if any has.
func (s *Stream) Read(now time.Time) (next State, changes bool) {
	if s.TTL == 0 || s.Ends-now.UnixMilli() >= s.lifetime()*1000 {
		return s.State, false
	}
	next = s.next(0)
	next.use(now)
	return next, true
}

// Delete gives the state of the stream when it is gone.
func (s *Stream) Delete() State {
	return State{Deleted: true, Begin: s.begin(), Asked: s.Asked, Fork: Fork{Origin: s.Origin}}
}

// next is the state after an append of so many records of data.
func (s *Stream) next(data int) State {
	next := s.State
	next.Producers = slices.Clone(s.Producers)
	next.Data, next.Begin, next.Tail = data, s.begin(), Offset{}
	if data == 0 {
		next.Tail = s.End()
	}
	return next
}
