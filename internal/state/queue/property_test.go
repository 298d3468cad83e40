package queue

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// naive is the reference model of a queue: a list of records that is scanned for every operation.
type naive struct {
	Settings
	records []*plain
	said    map[uint64]bool // keys of all applied acks, nacks and rejects
}

// plain is an open record of the reference model.
type plain struct {
	place    keyindex.Place
	key      uint64
	attempts uint32
	lease    time.Duration // lease expiry, or 0 if not leased
	wait     time.Duration // earliest delivery time
	dying    bool
	parking  bool
	acked    bool // blocks its key until the ack is stored
	reason   string
	due      ident.Timestamp
}

func (n *naive) find(p keyindex.Place) *plain {
	i := slices.IndexFunc(n.records, func(r *plain) bool { return r.place == p && !r.acked })
	if i < 0 {
		return nil
	}
	return n.records[i]
}

func (n *naive) settle(r *plain) {
	n.records = slices.DeleteFunc(n.records, func(o *plain) bool { return o == r })
}

func (n *naive) stored() {
	n.records = slices.DeleteFunc(n.records, func(r *plain) bool { return r.acked })
}

func (n *naive) back(r *plain, now, delay time.Duration, reason string) {
	r.lease = 0
	if n.MaxAttempts > 0 && r.attempts >= n.MaxAttempts {
		r.dying, r.reason = true, reason
		return
	}
	r.wait = now + n.retryDelay(&record{place: r.place, attempts: r.attempts}, Delay{Named: delay})
}

func (n *naive) lapse(now time.Duration) {
	for _, r := range n.records {
		if r.lease > 0 && r.lease <= now {
			n.back(r, now, 0, LeaseEnded)
		}
	}
}

func (n *naive) claim(now time.Duration, most int, lease time.Duration) (out []Lease) {
	n.lapse(now)
	ahead := map[uint64]bool{}
	for _, r := range n.records {
		if r.parking {
			continue
		}
		held := n.Ordered && ahead[r.key]
		ahead[r.key] = true
		if len(out) == most || held || r.lease > 0 || r.wait > now || r.dying || r.acked {
			continue
		}
		r.attempts++
		r.lease = now + lease
		last := n.MaxAttempts > 0 && r.attempts >= n.MaxAttempts
		out = append(out, Lease{Place: r.place, Attempt: r.attempts, Since: now, Due: r.due, MaxAttempts: n.MaxAttempts, Last: last})
	}
	return out
}

// anything is a fits function for Claim that accepts every record.
func anything(keyindex.Place) bool { return true }

func (n *naive) held(now time.Duration, l Lease) *plain {
	n.lapse(now)
	if r := n.find(l.Place); r != nil && r.lease > 0 && r.attempts == l.Attempt && l.Since > 0 {
		return r
	}
	return nil
}

// expireWithoutSuspects is like State.Expire, and then treats the leases as if each had expired alone. The model knows no suspects,
// which have tests of their own.
func expireWithoutSuspects(s *State, now time.Duration) {
	s.Expire(now)
	for r := s.first; r != nil; r = r.next {
		suspected := r.isSuspect()
		switch r.marks = 0; {
		case suspected && s.MaxAttempts > 0 && r.attempts >= s.MaxAttempts:
			s.withdraw(r)
			s.markDead(r, LeaseEnded)
		case r.phase == suspect:
			s.withdraw(r)
			s.makeAvailable(r)
		}
	}
}

var start = cursors.Cursor{Topic: ident.TopicID{1}, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1}}}}

// The queue behaves like the reference model for any sequence of operations, including takeovers. A takeover
// ends all leases unless the state was handed over.
func TestQueueMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		settings := Settings{MaxAttempts: uint32(rapid.IntRange(0, 3).Draw(t, "attempts")), Ordered: rapid.Bool().Draw(t, "ordered")}
		settings.Backoff = rapid.SampledFrom([]time.Duration{0, 0, time.Millisecond, time.Minute}).Draw(t, "backoff")
		s, n := New(settings, start), &naive{Settings: settings, said: map[uint64]bool{}}
		now, offset := time.Duration(1), ident.Offset(0)
		var leases []Lease         // every lease ever granted
		handed := time.Duration(0) // time of the last handover
		var schedule []FetchedRecord
		buried := uint64(0)
		var log, unread []FetchedRecord // unread holds the records dropped by ReleaseReadAhead
		open := func() (sum int) {
			for _, r := range n.records {
				if !r.acked {
					sum++
				}
			}
			return sum
		}
		lease := func(t *rapid.T) Lease {
			if len(leases) == 0 {
				return Lease{Attempt: 1}
			}
			return rapid.SampledFrom(leases).Draw(t, "lease")
		}
		// told checks the result of an ack, nack or reject, which may be a first attempt, a retry or too late.
		told := func(t *rapid.T, v ackKind, l Lease, got AckResult, held *plain) {
			if held != nil {
				if n.said[ackKey(l, v)] = true; got != AckApplied {
					t.Fatalf("verdict %d returned %d, want AckApplied", v, got)
				}
				return
			}
			said, r := n.said[ackKey(l, v)], n.find(l.Place)
			seen := r == nil || r.dying || r.wait > now // states that an earlier attempt could have produced
			switch {
			case l.Since >= handed && l.Since > 0 && (got == AckApplied) == said && got != AckUnknown:
			case (l.Since == 0 || l.Since < handed) && (got == AckUnknown || got == AckApplied && said || got == AckIgnored && (!said || v == nacked && !seen)):
			default:
				t.Fatalf("verdict %d on %v (sent before: %v) returned %d", v, l, said, got)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				read := unread
				unread = nil
				for range rapid.IntRange(0, 5).Draw(t, "records") {
					offset += ident.Offset(rapid.IntRange(1, 3).Draw(t, "step"))
					r := FetchedRecord{
						Place: keyindex.Place{Range: 1, Offset: offset}, Key: rapid.Uint64Range(1, 3).Draw(t, "key"),
						Delay: time.Duration(rapid.SampledFrom([]int{0, 0, 10}).Draw(t, "delay")) * time.Microsecond,
					}
					if rapid.IntRange(0, 5).Draw(t, "late") == 0 {
						r.Delay, r.Due = 0, 1000+ident.Timestamp(offset)
					}
					read, log = append(read, r), append(log, r)
				}
				for _, r := range read {
					n.records = append(n.records, &plain{place: r.Place, key: r.Key, wait: now + r.Delay, parking: r.Due > 0, due: r.Due})
				}
				next := start
				next.Entries = slices.Clone(next.Entries)
				next.Entries[0].Place.Offset = offset + 1
				s.Ingest(now, FetchResult{Records: read, From: s.Cursor().Encode(), Next: next})
			},
			"give back": func(t *rapid.T) {
				if err := s.ReleaseReadAhead(now); err != nil {
					t.Fatal(err)
				}
				if len(unread) > 0 {
					return // nothing was ingested since the last release
				}
				at := s.Cursor().Entries[0].Place.Offset
				for _, r := range log {
					if r.Place.Offset < at {
						continue
					}
					p := n.find(r.Place)
					if p == nil || p.attempts > 0 || p.due > 0 {
						t.Fatalf("%v was released although it had been delivered or delayed", r.Place)
					}
					n.settle(p)
					unread = append(unread, r)
				}
			},
			"time": func(t *rapid.T) {
				now += time.Duration(rapid.SampledFrom([]int{1, 5, 20, 2000, 100_000_000}).Draw(t, "passes")) * time.Microsecond
			},
			"claim": func(t *rapid.T) {
				most, d := rapid.IntRange(1, 4).Draw(t, "most"), time.Duration(rapid.IntRange(1, 30).Draw(t, "lease"))*time.Microsecond
				got, want := s.Claim(now, most, d, anything), n.claim(now, most, d)
				if !slices.Equal(got, want) {
					t.Fatalf("claimed %v, want %v", got, want)
				}
				for _, l := range got {
					l.Receipt = uint64(len(leases)+1) << 2
					leases = append(leases, l)
				}
			},
			"ack": func(t *rapid.T) {
				l := lease(t)
				r := n.held(now, l)
				told(t, acked, l, s.Ack(now, l), r)
				if r != nil && n.Ordered {
					r.acked, r.lease = true, 0
				} else {
					n.settle(r)
				}
			},
			"nack": func(t *rapid.T) {
				l, delay := lease(t), time.Duration(rapid.IntRange(0, 20).Draw(t, "delay"))*time.Microsecond
				r := n.held(now, l)
				reason := rapid.SampledFrom([]string{"", "tired", "ill"}).Draw(t, "reason")
				told(t, nacked, l, s.Nack(now, l, Delay{Named: delay}, reason), r)
				if r != nil {
					n.back(r, now, delay, reason)
				}
			},
			"store": func(t *rapid.T) {
				s.Store(nil, now, 1)
				s.MarkDurable()
				n.stored()
			},
			"extend": func(t *rapid.T) {
				l, d := lease(t), time.Duration(rapid.IntRange(1, 30).Draw(t, "lease"))*time.Microsecond
				r := n.held(now, l)
				if s.Extend(now, l, d) != (r != nil) {
					t.Fatalf("Extend(%v) disagrees with the model", l)
				}
				if r != nil {
					r.lease = now + d
				}
			},
			"reject": func(t *rapid.T) {
				l := lease(t)
				r := n.held(now, l)
				told(t, rejected, l, s.Reject(now, l, "bad"), r)
				if r != nil {
					r.lease, r.dying, r.reason = 0, true, "bad"
				}
			},
			"bury": func(t *rapid.T) {
				n.lapse(now)
				s.Expire(now)
				for _, p := range s.DrainDying() {
					if r := n.find(p); r == nil || !r.dying || r.reason != s.Reason(p) {
						t.Fatalf("%v was wrongly dead-lettered with reason %q", p, s.Reason(p))
					}
					n.settle(n.find(p))
					s.MarkDeadLettered(p)
					buried++
				}
			},
			"park": func(t *rapid.T) {
				for _, r := range slices.Clone(n.records) {
					if !r.parking {
						continue
					}
					if r.due != s.ParksUntil(r.place) {
						t.Fatalf("%v is not being parked, which disagrees with the model", r.place)
					}
					n.settle(r)
					schedule = append(schedule, FetchedRecord{Place: r.place, Key: r.key, Due: r.due})
					s.Forget(r.place)
					s.Scheduled++
				}
				s.Schedule.KeysDeleted(len(s.Schedule.Superseded))
			},
			"fire": func(t *rapid.T) {
				due := rapid.IntRange(0, len(schedule)).Draw(t, "due")
				openKeyed(s, now, schedule[:due]...)
				for _, r := range schedule[:due] {
					n.records = append(n.records, &plain{place: r.Place, key: r.Key, due: r.Due})
					if s.Due(r.Place) != r.Due {
						t.Fatalf("%v has the wrong due time in the schedule", r.Place)
					}
				}
				schedule = schedule[due:]
			},
			"lose": func(t *rapid.T) {
				if open() > 0 {
					r := rapid.SampledFrom(n.records).Filter(func(r *plain) bool { return !r.acked }).Draw(t, "record")
					s.Forget(r.place)
					n.settle(r)
				}
			},
			"take over": func(t *rapid.T) {
				n.lapse(now)
				s.Expire(now)
				for _, r := range n.records {
					r.lease = 0
				}
				const day = 1_000_000
				b := s.Store(nil, now, day)
				n.stored()
				later := time.Duration(rapid.IntRange(0, 5).Draw(t, "later")) * time.Microsecond
				now += later
				again, err := Load(b, now, day+ident.Timestamp(later.Microseconds()))
				if err != nil {
					t.Fatal(err)
				}
				s = again
				for i := range leases {
					leases[i].Since = 0
				}
			},
			"hand over": func(t *rapid.T) {
				n.lapse(now)
				s.Expire(now)
				const day = 1_000_000
				later := time.Duration(rapid.IntRange(0, 5).Draw(t, "later")) * time.Microsecond
				b := s.HandOver(nil, now, day, [8]byte{7})
				n.stored()
				now += later
				seal, clock, ok := HandoverInfo(b, day+ident.Timestamp(later.Microseconds()))
				if !ok || clock != now || seal != [8]byte{7} {
					t.Fatalf("the terms are %v, %v, %v", seal, clock, ok)
				}
				again, err := Load(b, now, day+ident.Timestamp(later.Microseconds()))
				if err != nil {
					t.Fatal(err)
				}
				s, handed = again, now
			},
			"": func(t *rapid.T) {
				if s.leased > 1 {
					n.lapse(now)
					expireWithoutSuspects(s, now)
				}
				s.suspects.losses = 0
				if s.Open() != open() || s.Scheduled != uint64(len(schedule)) || s.Dead != buried {
					t.Fatalf("%d records are open, want %d", s.Open(), len(n.records))
				}
				for r := s.first; r != nil && r.next != nil; r = r.next {
					if cmp.Compare(r.seq, r.next.seq) >= 0 {
						t.Fatal("records are out of order")
					}
				}
			},
		})
	})
}
