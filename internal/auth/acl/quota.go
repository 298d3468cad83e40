package acl

import (
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/status"
)

// Limit identifies a resource that a quota restricts.
type Limit int

// The resources that a quota can restrict.
const (
	// Storage is the number of bytes stored in topics, counting one replica.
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

// Quota holds the limits of a tenant or an identity, indexed by Limit. Zero means unlimited.
type Quota [len(limitNames)]uint64

// maxLimit is the largest integer that every JSON parser represents exactly.
const maxLimit = 1 << 53

// With returns a copy of q with the named limits changed.
func (q Quota) With(changes map[string]uint64) (Quota, error) {
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		l := slices.Index(limitNames[:], name)
		if l < 0 {
			return q, status.New(status.InvalidArgument, "unknown quota %q: must be one of %s", name, strings.Join(limitNames[:], ", "))
		}
		if q[l] = changes[name]; q[l] > maxLimit {
			return q, status.New(status.InvalidArgument, "quota %s=%d is too large; use 0 for no limit", name, q[l])
		}
	}
	return q, nil
}

// Values returns the nonzero limits by name.
func (q Quota) Values() map[string]uint64 {
	values := map[string]uint64{}
	for l, n := range q {
		if n > 0 {
			values[limitNames[l]] = n
		}
	}
	return values
}
