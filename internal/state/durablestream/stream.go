// Package durablestream implements the state transitions of Durable Streams, an open protocol over HTTP
// (https://github.com/durable-streams/durable-streams). It is deterministic and does no I/O.
//
// Each stream is one key of a log. Every write is a batch of data records followed by a record that holds the
// new [State]. Data and state are therefore written atomically, and the key's newest record is all that is
// needed to evaluate the next request.
package durablestream

import (
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Topic is the log that holds the streams of a tenant.
const Topic = "streams"

// StateHeader is the only header of a record that holds a State or a list of forks. Data records have no headers.
const StateHeader = "quire-stream"

// State is the metadata of a stream, stored as JSON in the last record of each write.
type State struct {
	Config
	// Asked is the configuration that the client requested for a fork, before defaults were inherited from the
	// source. It is nil for other streams.
	Asked *Config `json:"asked,omitempty"`
	// Ends is the expiry time in Unix milliseconds, or 0 for none. If the stream has a TTL, using it extends
	// this time.
	Ends    int64 `json:"ends,omitempty"`
	Deleted bool  `json:"deleted,omitempty"`
	// Sequence is the last value of the Stream-Seq request header that the stream accepted.
	Sequence string `json:"sequence,omitempty"`
	// Producers holds the last request of each recent producer, least recent first.
	Producers []Producer `json:"producers,omitempty"`
	// Data is the number of data records that precede this record in the same batch.
	Data int `json:"data,omitempty"`
	// Begin is the log position of the stream's first record, and Tail is the offset of its newest data. If
	// either is zero, it is derived from the position of this record, which is not known when the record is
	// written.
	Begin Offset `json:"begin,omitzero"`
	Tail  Offset `json:"tail,omitzero"`
	Fork
}

// Config holds the settings with which a client creates a stream.
type Config struct {
	ContentType string `json:"content_type,omitempty"`
	// TTL is the number of seconds for which the stream is kept after its last use. ExpiresAt is a fixed expiry
	// time in RFC 3339 format.
	TTL       int64  `json:"ttl,omitempty"`
	ExpiresAt string `json:"expires_at,omitempty"`
	Closed    bool   `json:"closed,omitempty"`
	// From names the stream that a fork is created from. The fork inherits that stream's data up to the offset
	// FromOffset, plus as many further bytes or messages as FromNext specifies.
	From       string `json:"from,omitempty"`
	FromOffset string `json:"from_offset,omitempty"`
	FromNext   int64  `json:"from_next,omitempty"`
}

// matchesConfig reports whether c is the configuration with which the stream was created. c.Closed is compared
// with the stream's current state.
func (s *State) matchesConfig(c *Config) bool {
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

// Producer identifies one request of an idempotent producer.
type Producer struct {
	ID       string `json:"id"`
	Epoch    int64  `json:"epoch"`
	Sequence int64  `json:"sequence"`
}

// MaxProducers is the number of producers that a stream tracks. Beyond it, the least recently active one is
// evicted.
const MaxProducers = 100

// Stream is the current state of a stream, as read from the newest record of its key.
type Stream struct {
	State
	Name string
	// At is the version of the newest record, or zero if the key has none.
	At Offset
}

// Live reports whether the stream exists and is neither deleted nor expired.
func (s *Stream) Live(now time.Time) bool {
	return s.At != Offset{} && !s.Deleted && (s.Ends == 0 || now.UnixMilli() < s.Ends)
}

// End returns the offset that a reader has after reading all data.
func (s *Stream) End() Offset {
	if s.Tail != (Offset{}) {
		return s.Tail
	}
	return s.shifted(s.At)
}

// begin returns the log position of the stream's first record.
func (s *Stream) begin() Offset {
	if s.Begin != (Offset{}) {
		return s.Begin
	}
	return Offset{Epoch: s.At.Epoch, Offset: s.At.Offset - ident.Offset(s.Data)}
}

// Create returns the state of a new stream with the given number of data records. If the stream already exists
// with the same configuration, it sets exists; with a different one, it returns a *Rejection.
func (s *Stream) Create(c Config, data int, now time.Time) (next State, exists bool, err error) {
	if s.Live(now) {
		if !s.matchesConfig(&c) {
			return s.State, false, &Rejection{Reason: ConfigMismatch}
		}
		return s.State, true, nil
	}
	next = State{Config: c, Data: data}
	next.renewExpiry(now)
	return next, false, nil
}

// renewExpiry sets Ends from the TTL or ExpiresAt. It adds 25% to a TTL, so that most reads do not have to
// write a renewal.
func (s *State) renewExpiry(now time.Time) {
	if s.TTL > 0 {
		s.Ends = now.UnixMilli() + s.lifetime()*1250
	} else if at, err := time.Parse(time.RFC3339, s.ExpiresAt); err == nil {
		s.Ends = max(at.UnixMilli(), 1) // an expiry time of 0 would mean that the stream never expires
	}
}

// maxLifetimeSeconds is about 35,000 years. A longer TTL would overflow in milliseconds.
const maxLifetimeSeconds = 1 << 40

// lifetime returns the stream's TTL in seconds, capped so that arithmetic on it cannot overflow.
func (s *State) lifetime() int64 { return min(s.TTL, maxLifetimeSeconds) }

// Read returns the stream's state after a read, and reports whether it changed. It changes if less than one TTL
// remains before expiry, and the caller must then write the new state to renew the stream.
func (s *Stream) Read(now time.Time) (next State, changes bool) {
	if s.TTL == 0 || s.Ends-now.UnixMilli() >= s.lifetime()*1000 {
		return s.State, false
	}
	next = s.next(0)
	next.renewExpiry(now)
	return next, true
}

// Delete returns the state that marks the stream as deleted.
func (s *Stream) Delete() State {
	return State{Deleted: true, Begin: s.begin(), Asked: s.Asked, Fork: Fork{Origin: s.Origin}}
}

// next returns a copy of the state, updated for a write with the given number of data records.
func (s *Stream) next(data int) State {
	next := s.State
	next.Producers = slices.Clone(s.Producers)
	next.Data, next.Begin, next.Tail = data, s.begin(), Offset{}
	if data == 0 {
		next.Tail = s.End()
	}
	return next
}
