package redisstream

import (
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Apply applies an event, given the version of its log record. The change can be rolled back until the next
// Commit. The log may contain records from other writers, so an event that does not fit the state is ignored.
func (s *Stream) Apply(e *Event, at keyindex.Version) {
	if e.Name == "" {
		s.add(e.ID, Entry{At: at, Fields: e.Fields})
		return
	}
	a := arguments{list: e.Args, ok: true}
	switch e.Name {
	case drop:
		before := *s
		s.undo = append(before.undo, func() {
			undo := s.undo
			*s = before
			s.undo = undo
		})
		*s = Stream{undo: s.undo}
	case trim:
		if to, some := a.id().Before(); a.ok && some {
			s.removeTo(to)
		}
	case remove:
		for a.more() {
			s.remove(a.id())
		}
	case setLast:
		s.saveMetadata()
		s.ensureExists()
		s.Last, s.Deleted, s.Added = a.id(), a.id(), uint64(a.int())
	default:
		s.applyGroup(e.Name, &a)
	}
}

// arguments decodes an event's arguments in order. A missing or malformed argument clears ok.
type arguments struct {
	list [][]byte
	ok   bool
}

func (a *arguments) more() bool { return len(a.list) > 0 }

func (a *arguments) next() (b []byte) {
	if len(a.list) == 0 {
		a.ok = false
		return nil
	}
	b, a.list = a.list[0], a.list[1:]
	return b
}

func (a *arguments) text() string { return string(a.next()) }

func (a *arguments) id() ID {
	id, ok := ParseID(a.next(), 0)
	a.ok = a.ok && ok
	return id
}

func (a *arguments) int() int64 {
	n, ok := signed(a.next())
	a.ok = a.ok && ok
	return n
}

// saveMetadata saves the stream's fields other than its entries and groups, so that Rollback can restore them.
func (s *Stream) saveMetadata() {
	exists, last, deleted, added := s.Exists, s.Last, s.Deleted, s.Added
	s.undo = append(s.undo, func() { s.Exists, s.Last, s.Deleted, s.Added = exists, last, deleted, added })
}

func (s *Stream) ensureExists() {
	if !s.Exists {
		s.saveMetadata()
		s.Exists = true
	}
}

func (s *Stream) add(id ID, e Entry) {
	if id.Compare(s.Last) <= 0 {
		return
	}
	// Consecutive new entries are rolled back together, by a single function in the undo list.
	if s.addUndoLen == 0 || s.addUndoLen != len(s.undo) {
		s.saveMetadata()
		s.undo = append(s.undo, func() { s.entries.truncate(id, func(e *Entry) { s.bytes -= len(e.Fields) }) })
		s.addUndoLen = len(s.undo)
	}
	s.Exists, s.Last = true, id
	s.Added++
	s.bytes += len(e.Fields)
	s.entries.put(id, e)
}

// remove deletes an entry and updates s.Deleted, the highest deleted ID. A group that has yet to pass that ID
// can no longer derive its lag from its count of entries read.
func (s *Stream) remove(id ID) {
	e, had := s.entries.remove(id)
	if !had {
		return
	}
	s.saveMetadata()
	s.bytes -= len(e.Fields)
	s.undo = append(s.undo, func() {
		s.entries.put(id, e)
		s.bytes += len(e.Fields)
	})
	if id.Compare(s.Deleted) > 0 {
		s.Deleted = id
	}
}

func (s *Stream) removeTo(to ID) {
	var gone []slot[Entry]
	s.Each(ID{}, to, func(id ID, e *Entry) bool {
		gone = append(gone, slot[Entry]{id, *e})
		return true
	})
	for _, e := range gone {
		s.entries.remove(e.id)
		s.bytes -= len(e.value.Fields)
	}
	s.undo = append(s.undo, func() {
		for _, e := range gone {
			s.entries.put(e.id, e.value)
			s.bytes += len(e.value.Fields)
		}
	})
}

func (s *Stream) applyGroup(event string, a *arguments) {
	name := a.text()
	g := s.groups[name]
	if event == setGroup {
		last, read := a.id(), a.int()
		if a.ok {
			s.setGroup(name, g, last, read)
		}
		return
	}
	if g == nil {
		return
	}
	switch event {
	case dropGroup:
		s.undo = append(s.undo, func() { s.groups[name] = g })
		delete(s.groups, name)
	case addConsumer:
		s.consumer(g, a.text(), a.int())
	case dropMember:
		s.dropConsumer(g, a.text())
	case deliver, deliverNoAck:
		consumer, now := a.text(), a.int()
		c := s.consumer(g, consumer, now)
		for a.more() {
			id := a.id()
			s.advanceGroup(g, id)
			if event == deliver {
				s.assign(g, id, Pending{consumer, now, 1})
			}
		}
		if event == deliver {
			active := c.Active
			s.undo = append(s.undo, func() { c.Active = active })
			c.Active = max(active, now)
		}
	case assign:
		consumer, delivered := a.text(), a.int()
		s.consumer(g, consumer, delivered)
		for a.more() {
			id := a.id()
			s.assign(g, id, Pending{consumer, delivered, a.int()})
		}
	case acknowledge:
		for a.more() {
			s.acknowledge(g, a.id())
		}
	}
}

func (s *Stream) setGroup(name string, g *Group, last ID, read int64) {
	if g != nil {
		s.saveGroupPosition(g)
		g.Last, g.Read = last, read
		return
	}
	s.ensureExists()
	if s.groups == nil {
		s.groups = map[string]*Group{}
	}
	s.undo = append(s.undo, func() { delete(s.groups, name) })
	s.groups[name] = &Group{Last: last, Read: read, consumers: map[string]*Consumer{}}
}

func (s *Stream) saveGroupPosition(g *Group) {
	last, read := g.Last, g.Read
	s.undo = append(s.undo, func() { g.Last, g.Read = last, read })
}

// advanceGroup moves the group's last delivered ID forward to id and updates its read counter.
func (s *Stream) advanceGroup(g *Group, id ID) {
	if id.Compare(g.Last) > 0 {
		s.saveGroupPosition(g)
		g.Read = s.CountWith(g, id)
		g.Last = id
	}
}

// consumer returns the named consumer, creating it if necessary, and updates its last-seen time.
func (s *Stream) consumer(g *Group, name string, now int64) *Consumer {
	c := g.consumers[name]
	if c == nil {
		c = &Consumer{Seen: now}
		g.consumers[name] = c
		s.undo = append(s.undo, func() { delete(g.consumers, name) })
	}
	c.Seen = max(c.Seen, now)
	return c
}

func (s *Stream) dropConsumer(g *Group, name string) {
	c := g.consumers[name]
	if c == nil {
		return
	}
	var gone []ID
	g.EachPending(ID{}, MaxID, func(id ID, p *Pending) bool {
		if p.Consumer == name {
			gone = append(gone, id)
		}
		return true
	})
	for _, id := range gone {
		s.acknowledge(g, id)
	}
	s.undo = append(s.undo, func() { g.consumers[name] = c })
	delete(g.consumers, name)
}

// assign makes an entry pending for p.Consumer, taking it from any previous owner.
func (s *Stream) assign(g *Group, id ID, p Pending) {
	s.acknowledge(g, id)
	g.pending.put(id, p)
	c := g.consumers[p.Consumer]
	c.Pending++
	s.undo = append(s.undo, func() {
		g.pending.remove(id)
		c.Pending--
	})
}

func (s *Stream) acknowledge(g *Group, id ID) {
	p, had := g.pending.remove(id)
	if !had {
		return
	}
	c := g.consumers[p.Consumer]
	c.Pending--
	s.undo = append(s.undo, func() {
		g.pending.put(id, p)
		c.Pending++
	})
}
