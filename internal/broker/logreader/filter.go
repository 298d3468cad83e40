package logreader

import (
	"bytes"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Filter selects records by key and headers. The zero value selects all records.
type Filter struct {
	// Key, if not nil, selects the records with exactly this key.
	Key []byte
	// Prefix, if not nil, selects the records whose key begins with it. At most one of Key and Prefix may be
	// set.
	Prefix []byte
	// Headers selects the records that have each of these headers, with exactly this value.
	Headers []record.Header
	// OmitRedriven leaves out the copies that redrives have appended. Groups and queues set it, because they have
	// received the originals.
	OmitRedriven bool
	// Uncommitted makes a forward read ignore Kafka transactions, so that it also returns aborted and undecided records. It is only for
	// the broker's searches for its own writes.
	Uncommitted bool

	// until, if not nil, selects only the records before this boundary. Fetch derives it from FetchRequest.End.
	until boundary
}

type matcher func(*batch.View) bool

// match returns a predicate that applies the key and header filters to a record, or nil if there are no such
// filters.
func (f Filter) match() matcher {
	if f.Key == nil && f.Prefix == nil && len(f.Headers) == 0 {
		return nil
	}
	selected := f // only a read with a filter pays for the allocation
	return selected.matches
}

func (f *Filter) matches(v *batch.View) bool {
	if f.Key != nil && (v.Key == nil || !bytes.Equal(v.Key, f.Key)) ||
		f.Prefix != nil && (v.Key == nil || !bytes.HasPrefix(v.Key, f.Prefix)) {
		return false
	}
	for _, h := range f.Headers {
		if !hasHeader(v, h) {
			return false
		}
	}
	return true
}

func hasHeader(v *batch.View, h record.Header) bool {
	for name, value := range v.Headers() {
		if string(name) == h.Key && bytes.Equal(value, h.Value) {
			return true
		}
	}
	return false
}

func (f Filter) check() error {
	switch {
	case f.Key != nil && f.Prefix != nil:
		return status.New(status.InvalidArgument, "a filter cannot have both a key and a prefix")
	case len(f.Headers) > record.MaxHeaders:
		return status.New(status.InvalidArgument, "a filter can have at most %d headers, got %d", record.MaxHeaders, len(f.Headers))
	}
	return nil
}
