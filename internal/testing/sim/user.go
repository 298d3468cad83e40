package sim

import (
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// user is a simulated client of a cache or counter topic. It has at most one request in flight.
type user struct {
	s      *sim
	number int
	op     *keyhistory.Op
	// known is the last version received for each key, for use in conditional writes.
	known map[string]keyindex.Version
	// groups lists the atomic groups that the user has sent.
	groups []*keyhistory.Group
}

// userKeys is the number of keys that simulated cache and counter clients use. It is small so that they
// contend.
const userKeys = 4

func (s *sim) newUser() {
	u := &user{s: s, number: len(s.users), known: map[string]keyindex.Version{}}
	s.users = append(s.users, u)
	s.Every(5*time.Millisecond, 60*time.Millisecond, u.act)
}

func (u *user) act() {
	s := u.s
	n := s.randomMember()
	if u.op != nil || s.stopped || n == nil || s.oracle.topic() == nil {
		return
	}
	if s.old != nil && s.Now < s.oldUntil.Add(4*time.Second) && s.old.Up && s.Chance(2) {
		n = s.old // clients tend to stay with the node they know
	}
	op := &keyhistory.Op{User: u.number, Key: "user's " + keyOf(s.Rand.IntN(userKeys)), Began: s.Now}
	u.op = op
	s.After(s.Between(time.Second, 3*time.Second), func() { u.finish(op) })
	if s.Chance(2) {
		q := &lookup{key: op.Key, until: s.Now.Add(time.Second), answer: func(a keyhistory.Answer) {
			s.SendResponse(func() { u.onGetResponse(op, a) })
		}}
		s.SendRequest(n.Machine, func() { n.get(q) })
		return
	}
	if s.Chance(3) {
		u.sendBatch(n, op)
		return
	}
	if s.cfg.Type == catalog.Cache && s.Chance(4) {
		u.sendGroups(n, op)
		return
	}
	f := u.change(op.Key)
	op.Change = f.change
	q := &request{id: f.id, write: writeOf(f, u.number)}
	q.answer = func(r reply) { s.SendResponse(func() { u.onChangeResponse(op, f, r) }) }
	s.SendRequest(n.Machine, func() { n.produce(q) })
}

// change generates a random write: an increment for a counter topic, or a put or delete, possibly conditional,
// for a cache topic.
func (u *user) change(key string) *trackedRecord {
	s := u.s
	f := u.track(key)
	w := f.change
	if s.cfg.Type == catalog.Counter {
		w.Delta = []int64{1, 1, 5, -3}[s.Rand.IntN(4)]
		return f
	}
	if w.Remove = s.Chance(6); !w.Remove && s.Chance(2) {
		w.TTL = s.Between(50*time.Millisecond, 2*time.Second)
	}
	switch s.Rand.IntN(4) {
	case 0:
		w.Cond.Absent = !w.Remove
	case 1, 2:
		w.Cond.Version = u.known[key]
	}
	return f
}

// writeOf builds the request for a write to a key. It encodes the simulation's ID for the record in the
// sequence number, because increments and deletes have no value that could carry the ID.
func writeOf(f *trackedRecord, user int) *leader.KeyWrite {
	w := f.change
	out := &leader.KeyWrite{
		Key: []byte(w.Key), TTL: w.TTL, IfAbsent: w.Cond.Absent, IfVersion: w.Cond.Version.String(), Delta: w.Delta,
		Number: leader.NumberOf([16]byte{0: userMark, 1: byte(user)}, 1, f.id+1, f.id),
	}
	switch {
	case w.Remove:
		out.Change = leader.KeyDelete
	case w.Delta != 0:
		out.Change = leader.KeyAdd
	default:
		out.Value = valueOf(f)
	}
	return out
}

// userMark is the first byte of the producer ID of a simulated cache or counter client. It distinguishes those
// clients from plain producers.
const userMark = 0x55

// finish ends op so that the user can send its next request. It returns false if op has already completed or
// timed out.
func (u *user) finish(op *keyhistory.Op) bool {
	if u.op != op {
		return false
	}
	u.op = nil
	return true
}

// onGetResponse records the response to a get.
func (u *user) onGetResponse(op *keyhistory.Op, a keyhistory.Answer) {
	if u.finish(op) {
		u.s.counts.Gets++
		u.note(op, a)
	}
}

// onChangeResponse records the response to a put, delete or add.
func (u *user) onChangeResponse(op *keyhistory.Op, f *trackedRecord, r reply) {
	if u.finish(op) {
		u.noteChange(op, f, r)
	}
}

func (u *user) noteChange(op *keyhistory.Op, f *trackedRecord, r reply) {
	s := u.s
	s.Logf("user %d: change %d of %s is %v", u.number, f.id, op.Key, r.code)
	switch r.code {
	case appended, repeated:
		if f.acked = s.Now; op.Change.Delta != 0 {
			s.counts.Adds++
		}
		if r.version == (keyindex.Version{}) {
			return // a duplicate's response may lack the version of the original write
		}
	case unmet:
		s.counts.Unmet++
		f.rejected = true
	case refused:
		f.rejected = true
		return
	default:
		return
	}
	found := r.version != keyindex.Version{} && !(r.code != unmet && op.Change.Remove)
	u.note(op, keyhistory.Answer{Found: found, Version: r.version, Sum: r.sum})
}

func (u *user) note(op *keyhistory.Op, a keyhistory.Answer) {
	op.Answer, op.Ended = a, u.s.Now
	u.s.Logf("user %d: %v", u.number, op)
	u.known[op.Key] = op.Version
	u.s.oracle.ops = append(u.s.oracle.ops, op)
}
