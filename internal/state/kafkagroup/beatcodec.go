package kafkagroup

import "slices"

func (s *State) appendAssignments(b []byte) []byte {
	if b = appendFlags(b, s.brokerAssigns); !s.brokerAssigns {
		return b
	}
	numbers := make(map[*Member]uint64, len(s.members.list))
	for i, m := range s.members.list {
		numbers[m] = uint64(i + 1)
		b = appendNames(appendNames(appendBytes(appendBytes(appendBytes(b, m.Rack), m.Assignor), m.Pattern), m.Named), m.Matches)
		b = appendFlags(appendNumbers(b, uint64(m.epoch), uint64(m.knownEpoch), uint64(m.ticket)), m.confirmed, m.away)
	}
	b = appendNumbers(b, uint64(len(s.topics.list)))
	for _, t := range s.topics.list {
		b = appendNumbers(appendFlags(appendBytes(append(b, t.id[:]...), t.name), t.deleted), uint64(len(t.slots)))
		for _, p := range t.slots {
			b = appendFlags(appendNumbers(b, numbers[p.target], numbers[p.owner]), p.revoked)
		}
	}
	return b
}

func (d *decoder) assignments(s *State, now Time) {
	if s.brokerAssigns = d.flag(); !s.brokerAssigns {
		return
	}
	for _, m := range s.members.list {
		p := m.Profile
		p.Rack, p.Assignor, p.Pattern, p.Named, p.Matches = d.text(), d.text(), d.text(), d.names(), d.names()
		d.require(slices.Equal(p.Topics, union(p.Named, p.Matches)))
		s.members.update(m, p)
		m.reconciliation = reconciliation{
			epoch: d.int32(), knownEpoch: d.int32(), ticket: Ticket(d.Uvarint()), confirmed: d.flag(), away: d.flag(),
			revokeBy: now.Elapsed + m.RebalanceTimeout,
		}
	}
	numbered, last := append([]*Member{nil}, s.members.list...), uint64(len(s.members.list))
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		t := &assignedTopic{id: d.topicID(), name: d.text(), deleted: d.flag()}
		for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
			p := slot{target: numbered[d.upTo(last)], owner: numbered[d.upTo(last)], revoked: d.flag()}
			d.require(p.owner != nil || !p.revoked)
			if p.owner != nil {
				p.since = p.owner.epoch
			}
			t.slots = append(t.slots, p)
		}
		d.require(last > 0 && (t.deleted || s.topics.live[t.name] == nil))
		s.topics.add(t)
	}
}
