package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// settleDead authorizes, forwards and audits a request that redrives or discards dead letters.
func settleDead[R wire.Message](ctx context.Context, s *Session, req wire.Message, topic *string, redrive bool) (res R, err error) {
	s = s.aboutRequest(req)
	if err := s.resolve(MayShare, topic); err != nil {
		return res, err
	}
	if err = s.admit(ctx, Free); err == nil {
		res, err = coordinate[R](ctx, s, req)
	}
	// A page that only returns a cursor, as the first one always does, is neither a change nor the outcome.
	if page, ok := any(res).(*quirev1.SettleDeadByReasonResponse); ok && err == nil && page.Settled == 0 && page.Next != "" {
		return res, nil
	}
	action := "discard dead letters"
	if redrive {
		action = "redrive dead letters"
	}
	return res, s.login.Audit(action, *topic, err)
}
