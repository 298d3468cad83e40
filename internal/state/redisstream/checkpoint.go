package redisstream

import (
	"maps"
	"slices"
)

// A stream's state is rewritten to the log in steps. These constants limit one step, so that its events fit
// into a batch and each event into a record.
const (
	maxStepEvents = 2048
	maxClaims     = 1000
)

// Rewrite tracks the progress of appending a stream's current state to the log, so that its older records are
// no longer needed.
//
// A rewrite proceeds in steps. Each step writes a part of the current state again, so its events change nothing
// for a reader that has seen the whole log, and other writes may come between the steps. A reader that starts
// anywhere before the first step has the exact state after the last. A rewrite can therefore be abandoned at
// any point, and several can overlap. FORMAT.md describes the events.
//
// The zero value rewrites only the metadata and the groups, with events that every feature level reads.
type Rewrite struct {
	// Entries makes the rewrite copy the stream's entries too. Token
	// must then distinguish this rewrite from all others of the stream.
	Entries bool
	Token   string

	phase phase
	// next is the ID of the next entry, or pending entry of a group, to write to the log again. last is the
	// stream's last ID when this rewrite of its state began: later entries were appended after that and need no
	// copy.
	next, last ID
	// group and consumer are the names at which copying resumes. Groups and consumers are copied in name order.
	group, consumer string
}

type phase uint8

const (
	phaseBegin phase = iota
	phaseEntries
	phaseGroups
	phaseDone
)

// Done reports whether the stream's state has been completely rewritten to the log.
func (r Rewrite) Done() bool { return r.phase == phaseDone }

// step collects the events for one batch of a rewrite of the stream's state.
type step struct {
	events []Event
	budget int
}

func (b *step) add(e Event) {
	b.events = append(b.events, e)
	b.budget -= e.Size()
}

func (b *step) full() bool { return b.budget <= 0 || len(b.events) >= maxStepEvents }

// Step returns the events of the rewrite's next step, about budget bytes in total, and the Rewrite to continue
// with once they are in the log. The events must be appended in one batch, on the condition that s is current,
// and must not be applied to s. The callback returns the fields of an entry; if it returns nil, the step ends
// early and is invalid.
func (r Rewrite) Step(s *Stream, budget int, fields func(*Entry) []byte) (Rewrite, []Event) {
	if !s.Exists {
		r.phase = phaseDone
		return r, nil
	}
	b, first := step{budget: budget}, r.phase == phaseBegin
	metadata := SetLast(s.Last, s.Deleted, s.Added)
	if first {
		// Write the metadata first. It has the stream's last ID, from which the IDs of entries written through
		// other protocols are derived.
		b.add(metadata)
		if r.phase = phaseGroups; r.Entries {
			b.add(Event{Name: beginRewrite, Args: [][]byte{text(r.Token)}})
			r.phase, r.last = phaseEntries, s.Last
		}
	}
	if r.phase == phaseEntries && !b.full() {
		r.copyEntries(s, &b, fields)
		if r.phase == phaseGroups && !first {
			b.add(metadata) // repeat the metadata: a partial replay cannot derive it from entries that it never saw
		}
	}
	if r.phase == phaseGroups {
		r.copyGroups(s, &b)
	}
	switch {
	case !r.Done() || !r.Entries:
	case first:
		// The stream's whole state fits into one batch. A single snapshot event then replaces the four events
		// that frame a longer rewrite (metadata, begin, clear and end), which saves space when there are many
		// small streams.
		b.events = b.events[2:]
		b.events[0] = Event{Name: snapshot, Args: append(metadata.Args, number(int64(len(b.events)-1)))}
	default:
		b.add(Event{Name: endRewrite, Args: [][]byte{text(r.Token)}})
	}
	return r, b.events
}

// copyEntries adds the events that rewrite the next interval of the stream's entries: one that makes a replay
// discard all entries in that interval of IDs, and then a copy of each current entry in it.
func (r *Rewrite) copyEntries(s *Stream, b *step, fields func(*Entry) []byte) {
	at, from, to := len(b.events), r.next, r.last
	b.add(Event{Name: clearRange})
	r.phase, r.next = phaseGroups, ID{}
	s.Each(from, to, func(id ID, e *Entry) bool {
		if len(b.events) > at+1 && (b.full() || len(e.Fields)+int(e.evictedBytes) > b.budget) {
			r.phase, r.next = phaseEntries, id
			return false
		}
		f := fields(e)
		b.add(Event{Name: copyEntry, ID: id, Fields: f})
		return f != nil
	})
	if r.phase == phaseEntries {
		to, _ = r.next.Before()
	}
	b.events[at].Args = ids(nil, []ID{from, to})
}

func (r *Rewrite) copyGroups(s *Stream, b *step) {
	for _, name := range namesFrom(s.groups, r.group) {
		if name != r.group {
			r.group, r.consumer, r.next = name, "", ID{}
		}
		if b.full() || !r.copyGroup(s.groups[name], b) {
			return
		}
	}
	r.phase = phaseDone
}

// copyGroup adds the next events that recreate the group g, and reports whether the group is now completely
// copied.
func (r *Rewrite) copyGroup(g *Group, b *step) (complete bool) {
	b.add(SetGroup(r.group, g.Last, g.Read))
	before := len(b.events)
	full := func() bool { return len(b.events) > before && b.full() }
	for _, name := range namesFrom(g.consumers, r.consumer) {
		if full() {
			return false
		}
		c := g.consumers[name]
		b.add(AddConsumer(r.group, name, c.Seen))
		if c.Active != 0 {
			b.add(Activate(r.group, name, c.Active))
		}
		r.consumer = name + "\x00"
	}
	var claims []Claim
	var owner Pending
	flush := func() {
		if len(claims) > 0 {
			b.add(Assign(r.group, owner.Consumer, owner.Delivered, claims))
			claims = claims[:0]
		}
	}
	complete = true
	g.EachPending(r.next, MaxID, func(id ID, p *Pending) bool {
		if p.Consumer != owner.Consumer || p.Delivered != owner.Delivered || len(claims) == maxClaims {
			if flush(); full() {
				r.next, complete = id, false
				return false
			}
			owner = *p
		}
		claims = append(claims, Claim{id, p.Count})
		return true
	})
	flush()
	return complete
}

// namesFrom returns the keys of m that are not less than first, in order.
func namesFrom[T any](m map[string]T, first string) []string {
	names := slices.Sorted(maps.Keys(m))
	i, _ := slices.BinarySearch(names, first)
	return names[i:]
}
