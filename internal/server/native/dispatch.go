package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// pageReservation is the number of bytes of response memory that are reserved before a page of keys or dead
// letters is read.
const pageReservation = 4 << 20

// dispatch serves a request. Before it reads any records, it waits for room in the memory budget for responses.
// It returns the response and the number of bytes reserved for it; if that is 0, the caller must reserve them.
func (c *conn) dispatch(ctx context.Context, t wire.Type, m wire.Message) (answer wire.Message, held int64, err error) {
	s := c.session
	switch {
	case wire.Lookup(t).Paged:
		if s, err = s.Admit(ctx, api.Read); err == nil {
			held, err = c.reserveResponse(ctx, pageReservation)
		}
	case t == wire.TypeSyncGroupRequest:
		c.members.noteHeartbeat(m.(*quirev1.SyncGroupRequest).Topic)
	case t == wire.TypeClaimRequest:
		answer, held, err = c.claim(ctx, m.(*quirev1.ClaimRequest))
	}
	if err == nil && answer == nil {
		answer, err = dispatch(ctx, s, m)
	}
	if err != nil || held == 0 {
		c.responses.release(held)
		return answer, 0, err
	}
	size := min(int64(answer.SizeVT()), held)
	c.responses.release(held - size)
	return answer, size, nil
}

// claim serves a claim and returns the bytes reserved for its response. A small response reserves none in advance, so
// claim first waits until the budget is no longer exhausted.
func (c *conn) claim(ctx context.Context, m *quirev1.ClaimRequest) (wire.Message, int64, error) {
	turn, err := c.reserveResponse(ctx, 1)
	if err != nil {
		return nil, 0, err
	}
	c.responses.release(turn)
	res, reserved, err := c.session.Queues().Claim(ctx, m, responseMemory{c})
	return res, int64(reserved), err
}

// dispatch serves a request that has one response and may block. It translates the requests on records and keys, for which
// package api has its own types, and passes on all others as they are.
func dispatch(ctx context.Context, s *api.Session, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.OpenProducerRequest:
		id, session, err := s.Log().OpenProducer(m.Topic, m.Name)
		return &quirev1.OpenProducerResponse{Producer: id[:], Session: session}, err
	case *quirev1.CloseProducerRequest:
		return closeProducer(s.Log(), m)
	case *quirev1.ScanKeysRequest:
		page, err := s.Keys().Scan(ctx, api.KeyScan{Topic: m.Topic, Prefix: m.Prefix, After: m.After, Limit: bounded(m.Limit), Sums: m.Sum})
		return keyPage(&page), err
	case *quirev1.ReadBackwardRequest:
		page, err := s.Log().ReadBackward(ctx, api.BackwardRequest{
			Topic: m.Topic, From: api.StartOf(m.From), Before: endOf(m.Before), Filter: filterOf(m.Filter), MaxRecords: bounded(m.MaxRecords),
			Search: api.ValueSearch{Text: m.ValueContains, IgnoreCase: m.IgnoreCase},
		})
		return recordPage(&page), err
	case *quirev1.GetRecordRequest:
		r, err := s.Log().Record(ctx, m.Topic, m.Id)
		return &quirev1.GetRecordResponse{Record: storedRecord(&r)}, err
	case *quirev1.HistogramRequest:
		h, err := s.Log().Histogram(ctx, api.HistogramRequest{Topic: m.Topic, From: api.StartOf(m.From), To: endOf(m.To), Steps: bounded(m.Steps)})
		return &quirev1.HistogramResponse{FromUs: int64(h.From), ToUs: int64(h.To), StepUs: int64(h.Step), Counts: h.Counts}, err
	}
	return s.Serve(ctx, m)
}
