package redisstream

// Group is a consumer group of a stream.
type Group struct {
	// Last is the last delivered ID. Read is the number of entries up to and including it, or negative if
	// unknown.
	Last ID
	Read int64

	pending   sorted[Pending]
	consumers map[string]*Consumer
}

// Consumer is a member of a group.
type Consumer struct {
	// Seen is the time of the consumer's last request. Active is when it last received or claimed an entry that
	// needs an acknowledgement. Both are in Unix milliseconds, and 0 means never.
	Seen, Active int64
	// Pending is the number of entries that the consumer has not acknowledged.
	Pending int
}

// Pending describes an entry that was delivered to a consumer and not yet acknowledged.
type Pending struct {
	Consumer string
	// Delivered is the time of the last delivery in Unix milliseconds, and Count is the number of deliveries.
	Delivered int64
	Count     int64
}

// Idle returns the milliseconds from the last delivery until now, which is never negative.
func (p *Pending) Idle(now int64) int64 { return max(now-p.Delivered, 0) }

// Group returns the named group, or nil.
func (s *Stream) Group(name string) *Group { return s.groups[name] }

// Groups returns all groups by name. The caller must not modify the map.
func (s *Stream) Groups() map[string]*Group { return s.groups }

// Pending returns the pending entry with the given ID, or nil.
func (g *Group) Pending(id ID) *Pending { return g.pending.get(id) }

// PendingLen returns the number of pending entries.
func (g *Group) PendingLen() int { return g.pending.len() }

// EachPending calls f in ascending order for the pending entries with IDs in [from, to], until f returns false.
func (g *Group) EachPending(from, to ID, f func(ID, *Pending) bool) { g.pending.each(from, to, f) }

// PendingBounds returns the lowest and the highest pending ID, or zero IDs if no entry is pending.
func (g *Group) PendingBounds() (first, last ID) {
	g.pending.each(ID{}, MaxID, func(id ID, _ *Pending) bool {
		first = id
		return false
	})
	g.pending.eachReverse(ID{}, MaxID, func(id ID, _ *Pending) bool {
		last = id
		return false
	})
	return first, last
}

// Consumer returns the named consumer, or nil.
func (g *Group) Consumer(name string) *Consumer { return g.consumers[name] }

// Consumers returns all consumers by name. The caller must not modify the map.
func (g *Group) Consumers() map[string]*Consumer { return g.consumers }

// removedAfter reports whether a non-empty stream has a deleted entry at or after id, which makes read counters
// unreliable.
func (s *Stream) removedAfter(id ID) bool {
	return s.Len() > 0 && s.Deleted != ID{} && id.Compare(s.Deleted) <= 0
}

// CountTo returns the number of entries ever added up to and including id, or -1 if that cannot be determined.
func (s *Stream) CountTo(id ID) int64 {
	added, first := int64(s.Added), s.First()
	switch order := id.Compare(s.Last); {
	case added == 0:
		return 0
	case s.Len() == 0 && order <= 0, order == 0:
		return added
	case order > 0:
		return -1
	case s.Deleted != ID{} && s.Deleted.Compare(first) >= 0:
		return -1
	case id.Compare(first) < 0:
		return added - int64(s.Len())
	case id == first:
		return added - int64(s.Len()) + 1
	}
	return -1
}

// Lag returns the number of entries not yet delivered to g, and whether it can be determined.
func (s *Stream) Lag(g *Group) (lag int64, known bool) {
	first := s.First()
	switch {
	case s.Added == 0 || s.Len() == 0:
		return 0, true
	case g.Last.Compare(first) < 0 && s.Deleted.Compare(first) < 0:
		return int64(s.Len()), true
	case g.Read >= 0 && !s.removedAfter(g.Last):
		return int64(s.Added) - g.Read, true
	}
	read := s.CountTo(g.Last)
	return int64(s.Added) - read, read >= 0
}

// CountWith returns the value that the group's entries-read counter will have after the entry with the given ID
// is delivered next, or -1 if that is unknown. The counter is simply incremented only if no entry between the
// last delivered ID and this one was trimmed or deleted.
func (s *Stream) CountWith(g *Group, id ID) int64 {
	if g.Read >= 0 && g.Last.Compare(s.First()) >= 0 && !s.removedAfter(g.Last) {
		return g.Read + 1
	}
	return s.CountTo(id)
}
