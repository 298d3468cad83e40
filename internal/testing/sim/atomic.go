package sim

import (
	"slices"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// sendGroups sends one or two atomic groups in a batch, as Redis transactions do.
func (u *user) sendGroups(n *node, current *keyhistory.Op) {
	s := u.s
	first := uint64(len(s.oracle.records))
	var records []*trackedRecord
	var ops []leader.KeyWrite
	for range 1 + s.Rand.IntN(2) {
		tracked, group := u.newGroup()
		records, ops = append(records, tracked...), append(ops, group...)
	}
	s.SendRequest(n.Machine, func() {
		if n.seen == nil {
			return
		}
		b := &leader.KeyBatch{
			Ops: ops, Number: leader.NumberOf([16]byte{0: userMark, 1: byte(u.number)}, 1, first+1, first), Began: n.Clock(), Submit: n.append,
			Done: func(outcomes []leader.KeyOutcome) {
				s.SendResponse(func() { u.onGroupsResponse(current, records, ops, outcomes) })
			},
		}
		b.Run()
	})
}

// newGroup generates an atomic group that checks one key and writes two, which may have conditions too.
func (u *user) newGroup() (records []*trackedRecord, ops []leader.KeyWrite) {
	s := u.s
	key := func(n int) string { return "user's " + keyOf(n%userKeys) }
	check, g := u.track(key(s.Rand.IntN(userKeys))), &keyhistory.Group{}
	check.change, check.rejected = nil, true // a check leaves no record
	if version := u.known[check.key]; version != (keyindex.Version{}) && s.Chance(2) {
		g.Key, g.Version = check.key, version
	}
	records = append(records, check)
	ops = append(ops, leader.KeyWrite{Key: []byte(check.key), Change: leader.KeyCheck, IfVersion: g.Version.String()})
	for i, at := 0, s.Rand.IntN(userKeys); i < 2; i++ {
		f := u.track(key(at + i))
		if s.Chance(4) {
			f.change.Cond.Version = u.known[f.key]
		}
		records, ops, g.Writes = append(records, f), append(ops, *writeOf(f, u.number)), append(g.Writes, f.change)
	}
	for i := range ops {
		ops[i].Number, ops[i].WithNext, ops[i].Delta = nil, i < len(ops)-1, int64(u.number) // user 0 makes no claims
	}
	u.groups = append(u.groups, g)
	return records, ops
}

// onGroupsResponse records the outcome of each group, which all of its operations must agree on.
func (u *user) onGroupsResponse(current *keyhistory.Op, records []*trackedRecord, ops []leader.KeyWrite, outcomes []leader.KeyOutcome) {
	if !u.finish(current) {
		return
	}
	for first, n := 0, 0; first < len(outcomes); first += n {
		if n = leader.GroupLen(ops[first:]); first+n > len(outcomes) {
			u.s.Fail("K7: atomic group %d has outcomes for only some operations", records[first].id)
		}
		group := outcomes[first : first+n]
		changed := slices.ContainsFunc(group, func(out leader.KeyOutcome) bool { return out.Err == leader.ErrKeyChanged })
		for i, out := range group {
			f, r := records[first+i], replyOf(leader.Result{Version: out.Version, Duplicate: out.Duplicate}, out.Err)
			switch {
			case (out.Err == nil) != (group[0].Err == nil):
				u.s.Fail("K7: operation %d has the outcome %v, and the first of its atomic group %v", f.id, out.Err, group[0].Err)
			case f.change == nil:
			case out.Err == nil:
				u.noteChange(&keyhistory.Op{User: u.number, Key: f.key, Change: f.change, Began: current.Began}, f, r)
			case changed || r.code != unknown:
				f.rejected = true
			}
		}
	}
}

// checkGroups verifies that the log has each atomic group entirely or not at all.
func (o *oracle) checkGroups(h *keyhistory.History) {
	for _, u := range o.s.users {
		for _, g := range u.groups {
			o.s.check(h.CheckGroup(g))
		}
	}
}
