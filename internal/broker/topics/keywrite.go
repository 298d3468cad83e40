package topics

import (
	"errors"
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// This file forwards key writes to a remote leader, and handles them there.

// keyWriteToPB encodes a key write for forwarding.
func keyWriteToPB(r *Range, w *leader.KeyWrite) *peerpb.WriteKeyRequest {
	m := &peerpb.WriteKeyRequest{
		Topic: r.t.id[:], Range: uint64(r.id), Key: w.Key, Change: uint32(w.Change), Value: w.Value, TtlUs: w.TTL.Microseconds(),
		IfAbsent: w.IfAbsent, IfVersion: w.IfVersion, Delta: w.Delta, KeepTtl: w.KeepTTL,
	}
	if n := w.Number; n != nil {
		m.Producer, m.Session, m.Sequence, m.Floor = n.ID[:], n.Session, n.First, n.Floor
	}
	if w.TTLMicros > 0 && r.b.Level() >= producers.Level {
		m.TtlUs = w.TTLMicros
	}
	if w.ID != (producers.MessageID{}) {
		m.MessageId = w.ID[:]
	}
	return m
}

// handleWriteKey handles a key write forwarded by another broker.
func (b *Manager) handleWriteKey(m *peer.Message, answer func(peer.Message, error)) {
	var q peerpb.WriteKeyRequest
	if err := q.UnmarshalVT(m.Body); err != nil {
		answer(peer.Message{}, err)
		return
	}
	r, err := b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		answer(peer.Message{}, err)
		return
	}
	w := leader.KeyWrite{
		Topic: r.t.name.Short(), Key: q.Key, Change: leader.KeyChange(q.Change), Value: q.Value,
		TTL: time.Duration(min(q.TtlUs, math.MaxInt64/int64(time.Microsecond))) * time.Microsecond, TTLMicros: q.TtlUs,
		IfAbsent: q.IfAbsent, IfVersion: q.IfVersion, Delta: q.Delta, KeepTTL: q.KeepTtl,
	}
	if len(q.Producer) > 0 {
		w.Number = leader.NumberOf(membership.StoreOf(q.Producer), q.Session, q.Sequence, q.Floor)
	}
	copy(w.ID[:], q.MessageId)
	info := r.t.Info()
	a := w.Append(b.replicas.Now(), func(res leader.Result, err error) {
		body, merr := membership.Marshal(&peerpb.WriteKeyResponse{
			Epoch: uint64(res.Version.Epoch), Offset: uint64(res.Version.Offset), Sum: res.Sum,
			Repeated: res.Duplicate, ShortWindowUs: res.ShortWindow.Microseconds(),
		})
		answer(peer.Message{Type: membership.TypeWriteKey, Body: body}, errors.Join(err, merr))
	})
	if err = w.Check(info.Type, &info.Settings); err == nil {
		err = r.SubmitFromPeer(a)
	}
	if err != nil {
		b.RejectAppend(&a, err)
	}
}

// parseWriteKeyResponse decodes the response to a forwarded key write.
func parseWriteKeyResponse(m *peer.Message) (res leader.Result, err error) {
	var a peerpb.WriteKeyResponse
	err = a.UnmarshalVT(m.Body)
	res.Version = keyindex.Version{Epoch: ident.Epoch(a.Epoch), Offset: ident.Offset(a.Offset)}
	res.Sum, res.Duplicate, res.ShortWindow = a.Sum, a.Repeated, time.Duration(a.ShortWindowUs)*time.Microsecond
	return res, err
}
