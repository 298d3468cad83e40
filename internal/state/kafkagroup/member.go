package kafkagroup

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
)

// Protocol is an assignment strategy that a member supports, with its input for that strategy.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Profile is what a member states when it joins. The group keeps its slices and never modifies them.
type Profile struct {
	ID, Instance, Identity string
	ClientID, Host         string
	SessionTimeout         time.Duration
	RebalanceTimeout       time.Duration
	// Protocols is in order of preference.
	Protocols []Protocol
	// Topics is the sorted subscription of a consumer.
	Topics []string

	// The remaining fields belong to the consumer protocol, under which Topics is the union of Named and Matches.
	Rack, Assignor, Pattern string
	Named, Matches          []string
}

// union returns the sorted names that are in any of the lists.
func union(lists ...[]string) []string {
	names := slices.Concat(lists...)
	slices.Sort(names)
	return slices.Compact(names)
}

// Member is a member of a group.
type Member struct {
	Profile
	// Assignment is set when a generation becomes stable.
	Assignment []byte

	// joined is set during PreparingRebalance once the member waits for the next generation.
	joined bool
	// commits orders its commits.
	commits commitOrder
	expires time.Duration
	reconciliation
}

func (m *Member) touch(now Time) { m.expires = now.Elapsed + m.SessionTimeout }

// Partitions returns the partitions of a topic in a consumer's assignment, or as many as can be decoded. It serves only reports.
// Every version of an assignment starts with its number, and an array of topics with their partitions.
func (m *Member) Partitions(topic string) (list []int32) {
	in := varint.Scanner{Rest: m.Assignment}
	number := func(size uint64) (n uint64) {
		for _, b := range in.Take(size) {
			n = n<<8 | uint64(b)
		}
		return n
	}
	number(2)
	for topics := number(4); topics > 0 && !in.Bad; topics-- {
		name := in.Take(number(2))
		for raw := in.Take(4 * number(4)); len(raw) > 0 && string(name) == topic; raw = raw[4:] {
			list = append(list, int32(binary.BigEndian.Uint32(raw)))
		}
	}
	return list
}

// Metadata returns the member's input for a strategy, and whether it supports that strategy.
func (p *Profile) Metadata(protocol string) ([]byte, bool) {
	for _, candidate := range p.Protocols {
		if candidate.Name == protocol {
			return candidate.Metadata, true
		}
	}
	return nil, false
}

func (p *Profile) subscribes(topic string) bool {
	_, found := slices.BinarySearch(p.Topics, topic)
	return found
}

// sameInput reports whether a leader would see no difference between the two profiles.
func (p *Profile) sameInput(o *Profile) bool {
	return slices.Equal(p.Topics, o.Topics) &&
		slices.EqualFunc(p.Protocols, o.Protocols, func(a, b Protocol) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) })
}

// size returns an upper bound of the member's encoded size, without its assignment.
func (p *Profile) size() int {
	const fixed, perLength = 64, 4
	n := fixed + len(p.ID) + len(p.Instance) + len(p.Identity) + len(p.ClientID) + len(p.Host)
	for _, protocol := range p.Protocols {
		n += 2*perLength + len(protocol.Name) + len(protocol.Metadata)
	}
	for _, topics := range [][]string{p.Topics, p.Named, p.Matches} {
		for _, topic := range topics {
			n += perLength + len(topic)
		}
	}
	return n + len(p.Rack) + len(p.Assignor) + len(p.Pattern)
}

// roster is an ordered set of members. The zero value is empty.
type roster struct {
	list             []*Member
	byID, byInstance map[string]*Member
	bytes            int
}

// static returns the member with an instance ID, or nil.
func (r *roster) static(instance string) *Member { return r.byInstance[instance] }

func (r *roster) add(m *Member) {
	r.list = append(r.list, m)
	r.index(m)
}

// update replaces the profile of a member, which keeps its place.
func (r *roster) update(m *Member, p Profile) {
	r.unindex(m)
	m.Profile = p
	r.index(m)
}

// remove removes and returns the matching members.
func (r *roster) remove(match func(*Member) bool) (gone []*Member) {
	r.list = slices.DeleteFunc(r.list, func(m *Member) bool {
		if !match(m) {
			return false
		}
		r.unindex(m)
		gone = append(gone, m)
		return true
	})
	return gone
}

func (r *roster) index(m *Member) {
	if r.byID == nil {
		r.byID, r.byInstance = map[string]*Member{}, map[string]*Member{}
	}
	if r.byID[m.ID] = m; m.Instance != "" {
		r.byInstance[m.Instance] = m
	}
	r.bytes += m.size()
}

func (r *roster) unindex(m *Member) {
	delete(r.byID, m.ID)
	delete(r.byInstance, m.Instance)
	r.bytes -= m.size()
}
