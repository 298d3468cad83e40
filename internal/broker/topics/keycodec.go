package topics

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// The peer protocol has fewer fields than leader.KeyWrite. Its delta also carries the offset or the claimant, depending
// on the kind of change, and one bit of its conditions requests a dry run.
const dryRunBit = uint32(leader.IfEarlier) << 1

// encodeKeyOp fills in m from w, except for the fields that the operations of a request share.
func encodeKeyOp(m *peerpb.WriteKeyRequest, w *leader.KeyWrite) {
	m.Key, m.Change, m.Value, m.Delta = w.Key, uint32(w.Change), w.Value, cmp.Or(w.Delta, w.Offset, w.Claimant)
	m.TtlUs, m.KeepTtl, m.ExpireAtUs = int64(w.Expiry.TTL), w.Expiry.Keep, int64(w.Expiry.At)
	m.IfAbsent, m.IfVersion, m.Conditions = w.IfAbsent, w.IfVersion, uint32(w.If)
	m.ReturnOld, m.WithNext = w.ReturnOld, w.WithNext
	if w.DryRun {
		m.Conditions |= dryRunBit
	}
	if w.ID != (producers.MessageID{}) {
		m.MessageId = w.ID[:]
	}
}

// decodeKeyOp returns the operation that m describes, without validating it.
func decodeKeyOp(m *peerpb.WriteKeyRequest, topic string) leader.KeyWrite {
	w := leader.KeyWrite{
		Topic: topic, Key: m.Key, Change: leader.KeyChange(m.Change), Value: m.Value, ReturnOld: m.ReturnOld, WithNext: m.WithNext,
		Expiry:    keyindex.Expiry{TTL: keyindex.TTL(m.TtlUs), Keep: m.KeepTtl, At: ident.Timestamp(m.ExpireAtUs)},
		Condition: keyindex.Condition{IfAbsent: m.IfAbsent, IfVersion: m.IfVersion},
		If:        leader.KeyCondition(m.Conditions &^ dryRunBit), DryRun: m.Conditions&dryRunBit != 0,
	}
	switch w.Change {
	case leader.KeyPut, leader.KeyDelete, leader.KeyCheck:
		w.Claimant = m.Delta
	case leader.KeySetRange:
		w.Offset = m.Delta
	default:
		w.Delta = m.Delta
	}
	if len(m.Producer) > 0 {
		w.Number = leader.NumberOf(membership.StoreOf(m.Producer), m.Session, m.Sequence, m.Floor)
	}
	copy(w.ID[:], m.MessageId)
	return w
}
