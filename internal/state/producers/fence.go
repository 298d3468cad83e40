package producers

import (
	"encoding/binary"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// A range learns of a producer's new session from the session's first batch, but a session need not
// write to every range. A fence is a control record that announces the session to a range without a
// batch, so that the whole topic can reject the earlier sessions.

// FenceKey is the key of the control record that announces a producer's new session, so that the range rejects
// its earlier sessions.
const FenceKey = "producer-fence"

// CheckSession returns an error if a session of a producer must not write: producer_fenced if a later
// session has started, and limit_reached if the producer is new and the range has too many.
func (s *State) CheckSession(id batch.ProducerID, session uint64, now ident.Timestamp) *status.Error {
	return s.checkSession(s.live(id, now), session, false, now)
}

func (s *State) checkSession(p *producer, session uint64, optional bool, now ident.Timestamp) *status.Error {
	switch {
	case session == keyWriteSession, session == outbox.Session:
		return status.New(status.InvalidArgument, "producer session number %d is reserved for the broker's internal use", session)
	case p != nil && session < p.session:
		return status.New(status.ProducerFenced, "the producer was fenced by a later session or epoch of the same name")
	case p == nil && session != UploadSession && !s.hasCapacity(optional, now):
		return s.tooManyProducers()
	}
	return nil
}

func (s *State) tooManyProducers() *status.Error {
	const advice = "for single writes, use a message ID instead of a new producer"
	if count := len(s.producers) - s.uploads; count < MaxProducers {
		return status.New(status.LimitReached,
			"the range has %d producers, and the broker has no memory for more: reuse producers or raise the broker's memory; %s", count, advice)
	}
	return status.New(status.LimitReached, "the range has reached the limit of %d producers; %s", MaxProducers, advice)
}

// Fence starts or renews a producer's session without a batch, so that the range rejects its earlier sessions.
// The log must contain the matching FenceRecord. If the producer is a bulk upload, it counts as active until
// its next renewal is due, because it may be writing only to other ranges in the meantime.
func (s *State) Fence(id batch.ProducerID, session uint64, now ident.Timestamp) {
	p, last := s.live(id, now), now
	if session == UploadSession {
		last += ident.Timestamp(UploadRenewalInterval(s.Policy.Window).Microseconds())
	}
	if p == nil && session != UploadSession {
		s.evict(now)
	}
	if p == nil || p.session <= session {
		s.put(id, &producer{session, last, s.session(p, session)})
	}
	s.updateCharge()
}

// FenceRecord returns the control record that fences the sessions of a producer before this one.
func FenceRecord(id batch.ProducerID, session uint64) batch.Record {
	return batch.Record{Key: []byte(FenceKey), Value: sessionValue(id, session)}
}

func (s *State) replayFence(value []byte, at ident.Timestamp) error {
	id, session, err := s.parseSession("fence", value)
	if err == nil {
		s.Fence(id, session, at)
	}
	return err
}

// sessionValue encodes a producer ID and session number as the value of a control record that closes the
// session or fences earlier ones.
func sessionValue(id batch.ProducerID, session uint64) []byte {
	return binary.AppendUvarint(append([]byte{version}, id[:]...), session)
}

// parseSession decodes the producer ID and session number from a control record that closes the session or
// fences earlier ones.
func (s *State) parseSession(what string, value []byte) (id batch.ProducerID, session uint64, err error) {
	in := varint.Scanner{Rest: value}
	v := in.Take(1)
	copy(id[:], in.Take(uint64(len(id))))
	session = in.Uvarint()
	if in.Bad || len(in.Rest) > 0 || v[0] == 0 || v[0] > version {
		return id, 0, fmt.Errorf("%w: the session %s record of %d bytes is malformed or has an unsupported version", ErrCorrupt, what, len(value))
	}
	if s.pending != nil {
		return id, 0, fmt.Errorf("%w: a session %s record appears in the middle of a producer snapshot, after %d of its parts", ErrLog, what, s.pending.parts)
	}
	s.loading = nil
	return id, session, nil
}
