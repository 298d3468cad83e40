package queues

import (
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Begin is the non-blocking fast path for acks, and for claims of a single prefetched record, of an unsharded queue that
// this broker has loaded. For any other request it returns nil, and the caller must send the request as usual.
func (svc *Service) Begin(to *session.Target, m wire.Message) *wire.PendingResponse {
	h, _ := svc.sessions.Loaded(to).(*queue)
	if h == nil || h.Admit(to.Part, m) != nil || !h.q.own.BeginRequest() {
		return nil
	}
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		defer h.q.own.EndRequest()
		return h.claims.begin(m)
	case *quirev1.SettleRequest:
		if pending := h.settler.begin(m); pending != nil {
			return pending
		}
	}
	h.q.own.EndRequest()
	return nil
}
