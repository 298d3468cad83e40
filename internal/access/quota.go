package access

import (
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// Limit is one of the things that a quota bounds.
type Limit int

// The limits.
const (
	// Storage is the bytes in topics, of one copy.
	Storage Limit = iota
	Topics
	Connections
	// WriteRecords, WriteBytes and ReadBytes are rates, per second.
	WriteRecords
	WriteBytes
	ReadBytes
)

var limitNames = [...]string{"storage", "topics", "connections", "write-records", "write-bytes", "read-bytes"}

func (l Limit) String() string { return limitNames[l] }

// Quota is how much a tenant or an identity may use, by Limit. Zero is no limit.
type Quota [len(limitNames)]uint64

// maxLimit is the largest number that every reader of JSON keeps exact.
const maxLimit = 1 << 53

// With changes the limits that are named.
func (q Quota) With(changes map[string]uint64) (Quota, error) {
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		l := slices.Index(limitNames[:], name)
		if l < 0 {
			return q, status.New(status.InvalidArgument, "%q is no quota; the quotas are %s", name, strings.Join(limitNames[:], ", "))
		}
		if q[l] = changes[name]; q[l] > maxLimit {
			return q, status.New(status.InvalidArgument, "%s=%d is too large; 0 is no limit", name, q[l])
		}
	}
	return q, nil
}

// Values are the limits that are set, by name.
func (q Quota) Values() map[string]uint64 {
	values := map[string]uint64{}
	for l, n := range q {
		if n > 0 {
			values[limitNames[l]] = n
		}
	}
	return values
}
