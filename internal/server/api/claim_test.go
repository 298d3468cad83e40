package api_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// racingBackend interrupts each claim just before it responds with a job, and notes the released receipts.
type racingBackend struct {
	api.CoordinatorBackend
	interrupt func()
	released  []string
}

func (b *racingBackend) Handle(ctx context.Context, _ wire.Type, m wire.Message) (wire.Message, error) {
	if settle, ok := m.(*quirev1.SettleRequest); ok {
		if settle.Verdict == quirev1.SettleRequest_VERDICT_RELEASE && ctx.Err() == nil {
			b.released = append(b.released, settle.Receipts...)
		}
		return &quirev1.SettleResponse{}, nil
	}
	b.interrupt()
	return &quirev1.ClaimResponse{Records: []*quirev1.QueueRecord{{Receipt: "r"}}}, nil
}

type unlimitedMemory struct{ api.Reserver }

func (unlimitedMemory) Release(int) {}

func TestInterruptedClaimDeliversOrReleasesItsJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("jobs", &operation{})
		for cause, delivered := range map[error]int{context.Canceled: 0, status.New(status.Unavailable, "the broker is stopping"): 1} {
			ctx, cancel := context.WithCancelCause(t.Context())
			backend, all := &racingBackend{CoordinatorBackend: b.backend.Coordinator, interrupt: func() { cancel(cause) }}, b.backend
			all.Coordinator = backend
			s, err := api.New(api.Config{Backend: all, Guard: b.guard}).Login(tlsconf.Credentials{})
			check(t, err)
			res, _, _ := s.Queues().Claim(ctx, &quirev1.ClaimRequest{Topic: "jobs", Queue: "q"}, unlimitedMemory{})
			if got := len(res.GetRecords()); got != delivered || len(backend.released) != 1-delivered {
				t.Errorf("after %q, the claim delivered %d jobs and released %d", cause, got, len(backend.released))
			}
			s.Close()
		}
	})
}
