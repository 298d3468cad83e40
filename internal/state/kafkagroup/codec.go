package kafkagroup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

const (
	firstVersion = 1
	// consumerVersion adds the identity of the consumer. It is written only if that is known.
	consumerVersion = 2
	// extendedVersion adds transactions and the consumer protocol. It is written only if the group has used either.
	extendedVersion = 3
)

// ErrMalformed means that a stored state is invalid.
var ErrMalformed = errors.New("malformed state of a Kafka group")

// Append appends the group's stored form to b; see FORMAT.md. The fields that a commit changes are next to each other
// where possible, which keeps the difference between two states short.
func (s *State) Append(b []byte) []byte {
	version := s.version()
	if b = appendNumbers(b, version); version >= consumerVersion {
		b = appendBytes(b, s.consumer)
	}
	b = appendNumbers(b, uint64(s.phase), uint64(s.generation), uint64(s.used))
	b = appendBytes(appendBytes(s.standalone.all.append(b), s.protocolType), s.protocol)
	for _, r := range []*roster{&s.members, &s.invited} {
		b = appendNumbers(b, uint64(len(r.list)))
		for _, m := range r.list {
			b = m.append(b)
		}
	}
	b = appendNumbers(b, uint64(len(s.offsets)))
	for i := range s.offsets {
		t := &s.offsets[i]
		b = appendNumbers(appendBytes(append(b, t.ID[:]...), t.Name), uint64(t.used), uint64(len(t.Offsets)))
		for _, o := range t.Offsets {
			b = o.append(b)
		}
	}
	if version >= extendedVersion {
		b = s.appendAssignments(s.appendTxns(b))
	}
	return b
}

// version returns the oldest version of the format that can hold the state.
func (s *State) version() uint64 {
	switch {
	case s.brokerAssigns || len(s.producers) > 0:
		return extendedVersion
	case s.consumer != "":
		return consumerVersion
	}
	return firstVersion
}

func (o Offset) append(b []byte) []byte {
	return appendBytes(appendNumbers(b, uint64(o.Partition), uint64(o.Offset)), o.Metadata)
}

func (m *Member) append(b []byte) []byte {
	for _, text := range []string{m.ID, m.Instance, m.Identity, m.ClientID, m.Host} {
		b = appendBytes(b, text)
	}
	b = appendNumbers(b, uint64(m.SessionTimeout.Milliseconds()), uint64(m.RebalanceTimeout.Milliseconds()), uint64(len(m.Protocols)))
	for _, p := range m.Protocols {
		b = appendBytes(appendBytes(b, p.Name), p.Metadata)
	}
	return m.commits.append(appendFlags(appendBytes(appendNames(b, m.Topics), m.Assignment), m.joined))
}

func appendNames(b []byte, names []string) []byte {
	b = appendNumbers(b, uint64(len(names)))
	for _, name := range names {
		b = appendBytes(b, name)
	}
	return b
}

func appendFlags(b []byte, flags ...bool) []byte {
	for _, set := range flags {
		if b = append(b, 0); set {
			b[len(b)-1] = 1
		}
	}
	return b
}

func (o commitOrder) append(b []byte) []byte {
	return appendNumbers(b, uint64(o.applied), uint64(o.last.Connected), o.last.Sequence)
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBytes[T string | []byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// Load decodes a stored state, and starts all its timeouts at now. It keeps no reference to stored.
func Load(stored []byte, now Time) (*State, error) {
	d := decoder{varint.Scanner{Rest: stored}}
	var consumer string
	version := d.Uvarint()
	switch version {
	case firstVersion:
	case consumerVersion, extendedVersion:
		consumer = d.text()
	default:
		return nil, fmt.Errorf("%w: unknown version %d", ErrMalformed, version)
	}
	s := &State{
		phase: Phase(d.upTo(uint64(Reconciling))), generation: d.int32(), used: ident.Timestamp(d.Uvarint()),
		standalone: standaloneOrder{all: d.commitOrder()}, protocolType: d.text(), protocol: d.text(), consumer: consumer,
	}
	s.standalone.loaded = s.standalone.all
	for _, r := range []*roster{&s.members, &s.invited} {
		for range d.upTo(MaxMembers) {
			m := d.member()
			d.require(m.ID != "" && s.members.byID[m.ID] == nil && s.invited.byID[m.ID] == nil && r.static(m.Instance) == nil)
			m.touch(now)
			r.add(m)
		}
	}
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		t := d.topic()
		at, found := s.offsets.search(t.ID)
		d.require(at == len(s.offsets) && !found)
		s.offsets = append(s.offsets, t)
	}
	if version >= extendedVersion {
		d.txns(s, now)
		d.assignments(s, now)
	}
	if d.Bad || len(d.Rest) > 0 || version != s.version() || !s.isConsistent() {
		return nil, ErrMalformed
	}
	s.restartDeadline(now)
	return s, nil
}

// isConsistent reports whether a group has members unless it is empty, and whether their state fits its phase and protocol.
func (s *State) isConsistent() bool {
	if len(s.members.list) == 0 {
		return s.phase == Empty
	}
	if s.brokerAssigns {
		return s.phase == s.survey() && len(s.invited.list) == 0
	}
	return s.phase != Empty && s.phase != Reconciling &&
		slices.ContainsFunc(s.members.list[0].Protocols, func(p Protocol) bool { return s.allSupport(p.Name, nil) })
}

type decoder struct{ varint.Scanner }

func (d *decoder) require(ok bool) {
	if !ok {
		d.Rest, d.Bad = nil, true
	}
}

func (d *decoder) upTo(limit uint64) uint64 {
	n := d.Uvarint()
	if d.require(n <= limit); d.Bad {
		return 0
	}
	return n
}

func (d *decoder) text() string   { return string(d.Take(d.Uvarint())) }
func (d *decoder) bytes() []byte  { return bytes.Clone(d.Take(d.Uvarint())) }
func (d *decoder) flag() bool     { return d.upTo(1) == 1 }
func (d *decoder) int32() int32   { return int32(d.upTo(math.MaxInt32)) }
func (d *decoder) offset() Offset { return Offset{d.int32(), int64(d.Uvarint()), d.text()} }

func (d *decoder) topicID() (id ident.TopicID) {
	copy(id[:], d.Take(uint64(len(id))))
	return id
}

func (d *decoder) names() (names []string) {
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		names = append(names, d.text())
	}
	d.require(slices.IsSorted(names))
	return names
}

func (d *decoder) commitOrder() commitOrder {
	return commitOrder{ident.Timestamp(d.Uvarint()), Stamp{ident.Timestamp(d.Uvarint()), d.Uvarint()}}
}

func (d *decoder) timeout(limit time.Duration) time.Duration {
	return time.Duration(d.upTo(uint64(limit.Milliseconds()))) * time.Millisecond
}

func (d *decoder) member() *Member {
	m := &Member{Profile: Profile{
		ID: d.text(), Instance: d.text(), Identity: d.text(), ClientID: d.text(), Host: d.text(),
		SessionTimeout: d.timeout(MaxSessionTimeout), RebalanceTimeout: d.timeout(MaxRebalanceTimeout),
	}}
	for range d.upTo(MaxProtocols) {
		m.Protocols = append(m.Protocols, Protocol{d.text(), d.bytes()})
	}
	m.Topics, m.Assignment, m.joined, m.commits = d.names(), d.bytes(), d.flag(), d.commitOrder()
	return m
}

func (d *decoder) topic() (t TopicOffsets) {
	t.ID, t.Name, t.used = d.topicID(), d.text(), ident.Timestamp(d.Uvarint())
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		o := d.offset()
		d.require(len(t.Offsets) == 0 || t.Offsets[len(t.Offsets)-1].Partition < o.Partition)
		t.Offsets = append(t.Offsets, o)
	}
	d.require(len(t.Offsets) > 0)
	return t
}
