package kafkagroup

import (
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

func (s *State) appendTxns(b []byte) []byte {
	b = appendNumbers(b, uint64(len(s.producers)))
	for _, p := range s.producers {
		t := &p.Txn
		b = appendBytes(appendBytes(appendBytes(b, t.Tenant), t.Identity), t.ID)
		b = appendNumbers(b, uint64(t.Producer), t.Timeline, uint64(uint16(t.Epoch)), t.Number, uint64(p.ticket), uint64(p.used))
		b = appendFlags(b, p.Open, p.awaited)
	}
	b = appendNumbers(b, uint64(len(s.pending)))
	for _, o := range s.pending {
		b = appendBytes(append(appendNumbers(b, uint64(o.producer)), o.topic[:]...), o.name)
		b = appendFlags(o.append(b), o.superseded)
	}
	return b
}

func (d *decoder) txns(s *State, now Time) {
	open := map[int64]bool{}
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		t := kafkatxn.Txn{
			Name:     kafkatxn.Name{Tenant: d.text(), Identity: d.text(), ID: d.text()},
			Producer: int64(d.Uvarint()), Timeline: d.Uvarint(), Epoch: int16(d.upTo(math.MaxUint16)), Number: d.Uvarint(),
		}
		p := &producer{
			ticket: Ticket(d.Uvarint()), used: ident.Timestamp(d.Uvarint()), Part: kafkatxn.Part{Txn: t, Open: d.flag()}, awaited: d.flag(),
			resolveAt: now.Elapsed, // the marker may have been lost with the last coordinator
		}
		_, duplicate := open[t.Producer]
		d.require(!duplicate)
		open[t.Producer], s.producers = p.Open, append(s.producers, p)
	}
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		o := pendingOffset{producer: int64(d.Uvarint()), topic: d.topicID(), name: d.text(), Offset: d.offset(), superseded: d.flag()}
		d.require(open[o.producer])
		s.pending = append(s.pending, o)
	}
}
