package sim

import (
	"bytes"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// sendBatch sends an ordered batch of operations on several keys, as a Redis pipeline does. In a cache it mixes
// conditional writes with increments and gets.
func (u *user) sendBatch(n *node, current *keyhistory.Op) {
	s := u.s
	first := uint64(len(s.oracle.records))
	var records []*trackedRecord
	var writes []leader.KeyWrite
	for range 2 + s.Rand.IntN(6) {
		f, w := u.batchOp()
		f.batch = first + 1
		records, writes = append(records, f), append(writes, w)
	}
	s.SendRequest(n.Machine, func() {
		if n.seen == nil {
			return
		}
		b := &leader.KeyBatch{
			Ops: writes, Number: leader.NumberOf([16]byte{0: userMark, 1: byte(u.number)}, 1, first+1, first), Began: n.Clock(), Submit: n.append,
			Done: func(outcomes []leader.KeyOutcome) {
				s.SendResponse(func() { u.onBatchResponse(current, records, outcomes) })
			},
		}
		b.Run()
	})
}

// batchOp generates one key operation of a batch. For a get, the tracked record's change is nil.
func (u *user) batchOp() (*trackedRecord, leader.KeyWrite) {
	s := u.s
	if s.cfg.Type == catalog.Counter || s.Chance(3) {
		f := u.change("user's " + keyOf(s.Rand.IntN(userKeys)))
		w := writeOf(f, u.number)
		w.Number = nil
		return f, *w
	}
	f := u.track("number " + keyOf(s.Rand.IntN(userKeys)))
	if s.Chance(3) {
		f.change, f.rejected = nil, true
		return f, leader.KeyWrite{Key: []byte(f.key), Change: leader.KeyGet}
	}
	f.change.Delta = []int64{1, -3, 50_000_000}[s.Rand.IntN(3)] // some sums are too large to be stored in the key index
	return f, leader.KeyWrite{Key: []byte(f.key), Change: leader.KeyIncrement, Delta: f.change.Delta}
}

// onBatchResponse records each outcome like the response to a single request, and checks that no operation saw
// an older state than an earlier one of its batch.
func (u *user) onBatchResponse(current *keyhistory.Op, records []*trackedRecord, outcomes []leader.KeyOutcome) {
	s := u.s
	if !u.finish(current) {
		return
	}
	s.counts.KeyBatches++
	seen := map[string]keyindex.Version{}
	for i := range outcomes {
		out, f := &outcomes[i], records[i]
		if out.Err == nil && out.Version != (keyindex.Version{}) {
			if out.Version.Compare(seen[f.key]) < 0 {
				s.Fail("K7: operation %d on %s saw version %v after %v in the same batch", f.id, f.key, out.Version, seen[f.key])
			}
			seen[f.key] = out.Version
		}
		r := replyOf(leader.Result{Version: out.Version, Sum: out.Sum, Duplicate: out.Duplicate}, out.Err)
		if s.cfg.Type == catalog.Cache {
			r.sum, _ = strconv.ParseInt(string(out.Bytes), 10, 64)
		}
		op := &keyhistory.Op{User: u.number, Key: f.key, Change: f.change, Began: current.Began}
		switch {
		case f.change != nil:
			u.noteChange(op, f, r)
		case out.Err == nil:
			u.note(op, keyhistory.Answer{Found: out.Found, Version: out.Version, Sum: r.sum})
		}
	}
}

// loadValues reads from the log the current values of the keys that an append's operations depend on, and
// submits the append again.
func (p *rangeDriver) loadValues(a leader.Append) {
	n := p.n
	if len(a.Loads) == 0 { // the append was deferred by a claim on its keys
		n.InputAfter(10*leader.ClaimPollInterval, func() { n.append(a) })
		return
	}
	n.s.counts.ValueLoads++
	for i := range a.Loads {
		if n.Clock() >= a.Began.Add(leader.AppendTimeout) {
			n.refuse(&a, leader.ErrNoLeader)
			return
		}
		if !n.loadValue(&a.Loads[i]) {
			n.InputAfter(100*time.Millisecond, func() { p.loadValues(a) })
			return
		}
	}
	n.append(a)
}

// loadValue reads from the log the record that holds a key's current value, unless that record has been
// trimmed. It returns false if no replica is readable.
func (n *node) loadValue(l *leader.Load) bool {
	cr := n.catalogRange(l.Place.Range)
	if cr == nil || l.Place.Offset < cr.Start {
		return true
	}
	g, ok := cr.Find(l.Place.Offset)
	if !ok {
		return false
	}
	list, _ := n.readSegment(cr, &g, l.Place.Offset)
	if len(list) == 0 {
		return false
	}
	var r batch.Reader
	n.s.Must(r.Reset(list[0].Bytes))
	if r.Skip(int(l.Place.Offset - list[0].Base)); r.Next() && keyindex.VersionOf(r.Header(), r.Record()) == l.Version {
		l.Value = cache.Value{Found: true, Version: l.Version, Bytes: bytes.Clone(r.Record().Value), Expiry: r.Record().Expiry}
	}
	return true
}

// track starts tracking a client's write to a key, so that its outcome can be checked against the log later.
func (u *user) track(key string) *trackedRecord {
	s := u.s
	f := &trackedRecord{id: uint64(len(s.oracle.records)), writer: 100 + u.number, key: key, at: keyspace.PositionOf([]byte(key)), sent: s.Now}
	f.change = &keyhistory.Change{ID: f.id, Key: key, Sent: f.sent}
	s.oracle.records = append(s.oracle.records, f)
	return f
}
