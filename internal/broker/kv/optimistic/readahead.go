package optimistic

import (
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
)

// Each read of a transaction may be a round trip to another broker. So when a transaction needs a key that has not been
// read in advance, the view also reads the keys that the transaction is expected to use next.

// Expect lists the keys that the transaction will use next, in order, so that the view can read them ahead. It affects
// only performance.
func (v *View) Expect(keys []DeclaredKey) { v.expected = keys }

// fetch reads the value of e's key if needsValue is set, and finds out whether the key holds a stream, unless the round
// has that information already. It looks for a stream behind a string only if uncovers is set. It reads ahead for the
// expected keys in the same requests.
func (v *View) fetch(e *roundEntry, needsValue, uncovers bool) error {
	rd := v.round
	if needsValue && !e.loaded {
		// A value is added to heldBytes when the transaction first uses it. Also add the values of the previous
		// read-ahead that it has not used, because they occupy memory too.
		for _, earlier := range v.readAhead {
			if earlier.loaded && earlier.user != v {
				v.heldBytes += len(earlier.value.Bytes)
			}
		}
		v.readAhead = v.withExpected(e, func(e *roundEntry, blind bool) bool { return !blind && !e.loaded && !e.dirty })
		if err := rd.load(v.readAhead); err != nil {
			return err
		}
	}
	if e.searched || e.value.Found && !uncovers || v.txn.IgnoresStreams || rd.topics.Streams == "" {
		return nil
	}
	return rd.findStreams(v.withExpected(e, func(e *roundEntry, _ bool) bool { return !e.searched }))
}

// withExpected returns first, followed by the entries of the next expected keys for which wanted returns true.
func (v *View) withExpected(first *roundEntry, wanted func(e *roundEntry, blind bool) bool) []*roundEntry {
	rd := v.round
	for len(v.expected) > 0 {
		if e := rd.byKey[string(v.expected[0].Key)]; e == nil || e.user != v {
			break
		}
		v.expected = v.expected[1:]
	}
	entries, seen := []*roundEntry{first}, map[*roundEntry]bool{first: true}
	for _, key := range v.expected[:min(len(v.expected), leader.MaxKeyOps)] {
		if key.Strings != rd.topics.Strings || len(key.Key) > record.MaxKey || len(rd.entries) > leader.MaxAtomicOps {
			break
		}
		if e := rd.entry(key.Key); !seen[e] && wanted(e, key.Blind) {
			entries, seen[e] = append(entries, e), true
		}
	}
	return entries
}
