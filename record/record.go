// Package record defines [Record], the unit of data that Quire stores: a key, a value, headers and timestamps.
//
// A Record is plain data and can be copied. Its byte slices belong to the code that created it, and this module
// never modifies them.
package record

import "time"

// Size limits of a record. A topic can raise its value limit up to MaxValueBound.
const (
	// MaxKey is the maximum size of a key in bytes.
	MaxKey = 4 << 10
	// MaxValue is the default maximum size of a value in bytes.
	MaxValue = 1 << 20
	// MaxValueBound is the highest value limit that a topic can set. It leaves space in a batch for the key and
	// headers.
	MaxValueBound = 8<<20 - 64<<10
	// MaxHeaders is the maximum number of headers in a record.
	MaxHeaders = 64
	// MaxHeaderBytes is the maximum total size of a record's header keys and values.
	MaxHeaderBytes = 16 << 10
	// MaxKafkaHeaderBytes replaces MaxHeaderBytes for a record that a Kafka client writes, so that a stack trace fits. Any
	// reader may receive such a record.
	MaxKafkaHeaderBytes = 1 << 20
)

// Record is a single entry in a topic.
type Record struct {
	// Key determines ordering: records with the same key are read in the order in which they were acknowledged.
	// A record with a nil Key has no key and no ordering guarantee. An empty, non-nil Key is an ordinary key.
	Key []byte
	// Value is the payload. Nil and empty values are equivalent.
	Value []byte
	// Headers holds metadata, in the order given by the producer. Header keys must be UTF-8 and may repeat.
	// To pass them on to a different record, use [Record.UserHeaders].
	Headers []Header
	// Time is the producer's timestamp. It is stored with microsecond precision and must be in the years 0 to
	// 9999. If it is zero, the client uses the current time.
	Time time.Time
	// NotBefore is the earliest time at which a queue delivers the record. Zero means immediately. Other
	// readers ignore it.
	NotBefore time.Time
	// AppendTime is the time at which the broker appended the record. It is set on reads and ignored on writes.
	// It never decreases among the records of one key in a topic.
	AppendTime time.Time
	// Deleted marks the record as a tombstone, which has a key and no value. A cache removes the key, and so
	// should any reader that keeps a copy. Deleted is ignored if the record has a value, so a tombstone that is
	// read and then given a value is written as a normal record.
	Deleted bool
	// Expires is the time at which a cache drops the value. Zero means never. A log keeps the record and passes the time
	// on to readers. If it has a key index, gets and scans no longer return the value after that time.
	Expires time.Time
}

// Header is a key-value pair attached to a record.
type Header struct {
	Key   string
	Value []byte
}
