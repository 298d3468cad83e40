package demo

import (
	"bytes"
	"maps"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// verifier checks that records are read exactly as written: each once, byte for byte and in order per key, with
// no extra records.
type verifier struct {
	quakes *quakes
	// next counts the records read so far for each key.
	next map[string]int
	read int
}

func newVerifier(q *quakes) *verifier { return &verifier{quakes: q, next: map[string]int{}} }

// clone returns an independent copy of the verifier.
func (l *verifier) clone() *verifier { return &verifier{l.quakes, maps.Clone(l.next), l.read} }

// check verifies the next record that was read.
func (l *verifier) check(rec record.Record) error {
	key := string(rec.Key)
	indices, n := l.quakes.perKey[key], l.next[key]
	if n >= len(indices) {
		return violation("record %d of key %q was never written: %q", n+1, key, rec.Value)
	}
	if want := l.quakes.records[indices[n]].Value; !bytes.Equal(rec.Value, want) {
		return violation("record %d of key %q is %q, want %q", n+1, key, rec.Value, want)
	}
	l.next[key] = n + 1
	l.read++
	return nil
}

// has reports whether record i has been read.
func (l *verifier) has(i int) bool {
	key := l.quakes.records[i].Key
	n := l.next[string(key)]
	return n > 0 && l.quakes.perKey[string(key)][n-1] >= i
}

// violation returns the error for a violated guarantee.
func violation(format string, args ...any) error {
	return status.New(status.DataCorrupt, format, args...)
}
