package redisstream

import (
	"bytes"
	"cmp"
	"math"
	"strconv"
)

// ID identifies a stream entry by a Unix time in milliseconds and a sequence number within that millisecond.
type ID struct{ Ms, Seq uint64 }

// MaxID is the highest possible ID.
var MaxID = ID{math.MaxUint64, math.MaxUint64}

// Compare returns -1, 0 or +1 if a is less than, equal to or greater than b.
func (a ID) Compare(b ID) int { return cmp.Or(cmp.Compare(a.Ms, b.Ms), cmp.Compare(a.Seq, b.Seq)) }

// Next returns the ID that follows a, or false if a is MaxID.
func (a ID) Next() (ID, bool) {
	switch {
	case a.Seq < math.MaxUint64:
		return ID{a.Ms, a.Seq + 1}, true
	case a.Ms < math.MaxUint64:
		return ID{a.Ms + 1, 0}, true
	}
	return a, false
}

// Before returns the ID that precedes a, or false if a is the zero ID.
func (a ID) Before() (ID, bool) {
	switch {
	case a.Seq > 0:
		return ID{a.Ms, a.Seq - 1}, true
	case a.Ms > 0:
		return ID{a.Ms - 1, math.MaxUint64}, true
	}
	return a, false
}

// Append appends the ID to b in the form "ms-seq".
func (a ID) Append(b []byte) []byte {
	b = strconv.AppendUint(b, a.Ms, 10)
	return strconv.AppendUint(append(b, '-'), a.Seq, 10)
}

func (a ID) String() string { return string(a.Append(nil)) }

// ParseID parses an ID of the form "ms-seq" or "ms". In the second form the sequence number is seq.
func ParseID(b []byte, seq uint64) (id ID, ok bool) {
	ms, rest, both := bytes.Cut(b, []byte{'-'})
	if id.Ms, ok = unsigned(ms); !ok || !both {
		id.Seq = seq
		return id, ok
	}
	id.Seq, ok = unsigned(rest)
	return id, ok
}

func unsigned(b []byte) (uint64, bool) {
	n, err := strconv.ParseUint(string(bytes.TrimPrefix(b, []byte{'+'})), 10, 64)
	return n, err == nil
}

func signed(b []byte) (int64, bool) {
	n, err := strconv.ParseInt(string(b), 10, 64)
	return n, err == nil
}
