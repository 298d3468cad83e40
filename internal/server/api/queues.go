package api

import (
	"context"
	"strings"
	"unicode"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Queues consumes topics as queues. Requests and responses are the messages of the native protocol, which the
// coordinators also exchange among themselves. The methods may modify their requests.
type Queues struct{ s *Session }

// Queues returns the session's operations on queues.
func (s *Session) Queues() Queues { return Queues{s} }

// coordinate sends an authorized request to its coordinator.
func coordinate[R wire.Message](ctx context.Context, s *Session, req wire.Message) (res R, err error) {
	m, err := s.backend.Coordinator.Handle(ctx, wire.RequestOf(req).Type, req)
	if err != nil {
		return res, s.redactCursorError(err)
	}
	return m.(R), nil
}

// share checks that the client may consume the topic, and forwards a group or queue request to its coordinator.
// It charges no quota. topic must point to the topic field of req, which is replaced with the resolved name.
func share[R wire.Message](ctx context.Context, s *Session, req wire.Message, topic *string) (res R, err error) {
	if err := s.resolve(MayShare, topic); err != nil {
		return res, err
	}
	return coordinate[R](ctx, s, req)
}

// nameConsumer sets the consumer name in a claim request to the client's identity, unless the client has chosen
// a name itself.
func (q Queues) nameConsumer(req *quirev1.ClaimRequest) {
	if req.Consumer == "" {
		req.Consumer = ConsumerName(q.s.Name())
	}
}

// ConsumerName turns any text into a valid consumer name, so that a name that the client did not choose cannot make
// its claim fail.
func ConsumerName(text string) string {
	const maxBytes = 200
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), maxBytes)], ""))
}

// Settle acks, nacks, rejects or extends leases.
func (q Queues) Settle(ctx context.Context, req *quirev1.SettleRequest) (*quirev1.SettleResponse, error) {
	q.nameDelayForOlderNodes(req)
	return share[*quirev1.SettleResponse](ctx, q.s, req, &req.Topic)
}

// TryClaim starts a claim without blocking. If it returns nil, it had no effect and the caller must use Claim.
func (q Queues) TryClaim(req *quirev1.ClaimRequest) *wire.PendingResponse {
	q.nameConsumer(req)
	return q.try(req, &req.Topic)
}

// TrySettle starts a settle request without blocking. If it returns nil, it had no effect and the caller must
// use Settle.
func (q Queues) TrySettle(req *quirev1.SettleRequest) *wire.PendingResponse {
	return q.try(req, &req.Topic)
}

func (q Queues) try(req wire.Message, topic *string) *wire.PendingResponse {
	if q.s.HasQuota() || !q.s.tryResolve(MayShare, topic) {
		return nil
	}
	return q.s.backend.Coordinator.Begin(req)
}

// List returns a page of the names of a topic's queues.
func (q Queues) List(ctx context.Context, topic, after string) (*quirev1.ListReadersResponse, error) {
	req := &quirev1.ListReadersRequest{Topic: topic, After: after, Queues: true}
	return inspect[*quirev1.ListReadersResponse](ctx, q.s, req, &req.Topic)
}

// Describe returns the counts and settings of a queue.
func (q Queues) Describe(ctx context.Context, req *quirev1.DescribeQueueRequest) (*quirev1.DescribeQueueResponse, error) {
	res, err := inspect[*quirev1.DescribeQueueResponse](ctx, q.s, req, &req.Topic)
	q.s.redactStuck(res.GetStuck())
	if err == nil && res.InFlight > 0 && res.QuotaError == "" {
		res.QuotaError = q.s.writeObstacle(ctx, req.Topic)
	}
	return res, err
}

// DeadLetters returns a page of a queue's dead letters.
func (q Queues) DeadLetters(ctx context.Context, req *quirev1.ListDeadLettersRequest) (*quirev1.ListDeadLettersResponse, error) {
	return inspectRecords[*quirev1.ListDeadLettersResponse](ctx, q.s, req, &req.Topic)
}

// SettleDeadLetters redrives or discards dead letters.
func (q Queues) SettleDeadLetters(ctx context.Context, req *quirev1.SettleDeadLettersRequest) (*quirev1.SettleDeadLettersResponse, error) {
	return settleDead[*quirev1.SettleDeadLettersResponse](ctx, q.s, req, &req.Topic, req.Redrive)
}
