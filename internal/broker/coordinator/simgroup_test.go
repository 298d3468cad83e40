package coordinator_test

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// simGroup is the members' view of a group. Its fields are guarded by world.mu.
type simGroup struct {
	w *world
	// readings lists the reads of each record. committed holds the records whose commit was acknowledged, and
	// maybe those whose commit was ambiguous.
	readings  map[ident.Timestamp][]*reading
	committed map[ident.Timestamp]time.Time
	maybe     map[ident.Timestamp]bool
}

// reading is one member's read of a record. No other member may have the record between from, the time of the
// read, and until, when the member's membership was last confirmed.
type reading struct {
	*simRecord
	by          *member
	from, until time.Time
}

// member is a simulated group member that behaves like the one in package client.
type member struct {
	*user
	g        *simGroup
	id, turn uint64
	// next is true if a new generation has been announced. heard is its number, and to its assignment.
	next  bool
	may   bool // may release some keys before adopting the new generation
	heard uint64
	to    []keyspace.KeyRange
	at    cursors.Cursor
	// pending holds the records that are read but not committed.
	pending []*reading
	// gone is true if the member must rejoin, and fenced if the group has told it so.
	gone, fenced bool
}

func (w *world) openGroup() *simGroup {
	return &simGroup{w: w, readings: map[ident.Timestamp][]*reading{}, committed: map[ident.Timestamp]time.Time{}, maybe: map[ident.Timestamp]bool{}}
}

// sync sends a sync request for m and records any new generation or fencing in the response.
func (m *member) sync(req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	asked := time.Now()
	req.Topic, req.Group, req.Member = "t", "g", m.id
	res, err := request[*quirev1.SyncGroupResponse](ctx, m.user, wire.TypeSyncGroupRequest, req)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.note("member %x, turn %d, has %d, commits %v: %v %v", m.id, m.turn, len(m.pending), req.Cursor != "", res.GetTurn(), err)
	if status.CodeOf(err) == status.MemberFenced {
		m.gone, m.fenced = true, true
		m.w.counts["members fenced"]++
	}
	if err != nil {
		return nil, err
	}
	if m.fenced {
		m.w.fail("I10: member %x was told that it is fenced, and still has its keys", m.id)
	}
	if res.Cursor != "" && res.Turn != m.turn {
		to, err := cursors.Decode(res.Cursor)
		if err != nil {
			m.w.fail("%v", err)
		}
		m.next, m.may, m.heard, m.to = true, res.MayLetGo, res.Turn, to.KeyRanges()
	}
	if !req.Join && !req.Leave {
		m.present(asked)
	}
	return res, nil
}

// present records that m was still a member at the time asked, and checks that its pending reads were
// exclusive.
func (m *member) present(asked time.Time) {
	g := m.g
	for i, r := range m.pending {
		if r.until.IsZero() {
			m.inOrder(r, m.pending[:i])
		}
		r.until = asked
		for _, o := range g.readings[r.name] {
			if o.by != m && r.from.Before(o.until) && o.from.Before(r.until) {
				m.w.fail("Q6: members %x and %x both have %s", m.id, o.by.id, r.value)
			}
		}
		if at, ok := g.committed[r.name]; ok && at.Before(r.from) {
			m.w.fail("I10: member %x reads %s, which is committed", m.id, r.value)
		}
	}
}

// inOrder checks that all earlier records with r's key have been read.
func (m *member) inOrder(r *reading, before []*reading) {
	read := map[ident.Timestamp]bool{}
	for _, b := range before {
		read[b.name] = true
	}
	for _, e := range m.w.topic.all {
		if e.name >= r.name {
			return
		}
		if _, ok := m.g.committed[e.name]; e.key == r.key && !ok && !e.gone && !m.g.maybe[e.name] && !read[e.name] {
			m.w.fail("S4: member %x reads %s before %s, which has the same key", m.id, r.value, e.value)
		}
	}
}

// commit commits everything that m has read, and reports whether it succeeded.
func (m *member) commit() bool {
	if len(m.at.KeyRanges()) == 0 {
		return true
	}
	g, done := m.g, m.pending
	_, err := m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.turn, Cursor: m.at.Encode()})
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	for _, r := range done {
		switch {
		case err == nil:
			g.committed[r.name] = time.Now()
			g.w.counts["committed"]++
		case status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied:
			g.maybe[r.name] = true
		}
	}
	if err == nil {
		m.pending = nil
	}
	return err == nil
}

// follow commits and then adopts the latest generation's assignment.
func (m *member) follow() {
	if !m.commit() {
		return
	}
	res, err := m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: ^uint64(0)})
	if err != nil {
		return
	}
	at, err := cursors.Decode(res.Cursor)
	if err != nil {
		m.w.fail("%v", err)
		return
	}
	m.at, m.turn, m.next = at, res.Turn, false
	m.live()
}

// letGo releases the revoked key ranges in which m has no uncommitted records.
func (m *member) letGo() {
	var gone, stays []keyspace.KeyRange
	for _, has := range m.at.KeyRanges() {
		for _, b := range has.Outside(m.to) {
			if !slices.ContainsFunc(m.pending, func(r *reading) bool { return b.Contains(keyspace.PositionOf([]byte(r.key))) }) {
				gone = append(gone, b)
			}
		}
		stays = append(stays, has.Outside(gone)...)
	}
	if len(gone) == 0 {
		return
	}
	share := m.at.Share(gone)
	m.at = m.at.Share(stays)
	if _, err := m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.heard, Cursor: share.Encode(), LetsGo: true}); err == nil {
		m.w.mu.Lock()
		m.w.counts["let go"]++
		m.w.mu.Unlock()
	}
}

// live sends a heartbeat that acknowledges m's current generation.
func (m *member) live() {
	_, _ = m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.turn})
}

// read reads a few records from a random broker.
func (m *member) read() {
	w := m.w
	if len(m.at.KeyRanges()) == 0 {
		return
	}
	w.mu.Lock()
	b := w.brokers[m.rng.IntN(len(w.brokers))]
	w.mu.Unlock()
	d, err := b.Fetch(context.Background(), logreader.FetchRequest{Start: logreader.Start{Kind: logreader.StartCursor, Cursor: m.at.Encode()}, MaxRecords: 5})
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range d.Slices {
		h, err := batch.ParseHeader(s.Batch)
		if err != nil {
			w.fail("%v", err)
			return
		}
		r := &reading{simRecord: w.topic.logs[ident.RangeID(h.Epoch)][h.Base], by: m, from: time.Now()}
		m.pending, m.g.readings[r.name] = append(m.pending, r), append(m.g.readings[r.name], r)
	}
	if m.at, err = cursors.Decode(d.Cursor); err != nil {
		w.fail("%v", err)
	}
}

func (g *simGroup) join(u *user) *member {
	m := &member{user: u, g: g, id: u.rng.Uint64() | 1}
	session := time.Second + u.draw(9*time.Second)
	_, err := m.sync(&quirev1.SyncGroupRequest{Join: true, SessionMs: uint32(session.Milliseconds())})
	m.gone = err != nil
	return m
}

// share simulates an application that repeatedly joins the group and consumes from it.
func (g *simGroup) share(u *user) {
	for m := g.join(u); !u.w.isCalm(); {
		time.Sleep(u.draw(500 * time.Millisecond))
		switch what := u.rng.IntN(20); {
		case m.fenced && what < 10:
			m.live()
		case m.gone:
			m = g.join(u)
		case m.next && m.may && what < 10:
			m.letGo()
		case m.next:
			m.follow()
		case what == 0:
			_, _ = m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.turn, Leave: true})
			m = g.join(u)
		case what == 1:
			time.Sleep(u.draw(15 * time.Second)) // the session may expire meanwhile
		case what < 7:
			m.commit()
		case what < 9:
			m.live()
		default:
			m.read()
		}
	}
}

// settleAll consumes the remaining records after the faults have stopped, and checks that none is missing.
func (g *simGroup) settleAll(u *user) {
	m := g.join(u)
	for began := time.Now(); ; {
		missing := g.missing()
		if missing == nil {
			return
		}
		if time.Since(began) > settleTimeout {
			m.w.fail("no progress: the group never reads %s, at %v", missing.value, missing.place)
			return
		}
		if time.Sleep(100 * time.Millisecond); m.gone {
			m = g.join(u)
		}
		if m.next {
			m.follow()
		}
		m.read()
		m.commit()
		m.live()
	}
}

// missing returns a record that no member has committed, or nil.
func (g *simGroup) missing() *simRecord {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	for _, r := range g.w.topic.all {
		if _, ok := g.committed[r.name]; !ok && !r.gone && !g.maybe[r.name] {
			return r
		}
	}
	return nil
}
