package redisstream

import "github.com/quirelog/quire/record"

// RemovesEntries reports whether a record deletes a stream or some of its entries.
func RemovesEntries(r *record.Record) bool {
	name, _ := HeaderOf(r, Header)
	return r.Deleted || string(name) == trim || string(name) == remove
}
