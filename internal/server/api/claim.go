package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Reserver is a server's memory budget for responses.
type Reserver = logreader.Reserver

// unreservedClaimBytes is the size of the largest response to a claim that needs no memory reservation.
const unreservedClaimBytes = 64 << 10

// releaseTimeout limits the release of records whose client has left.
const releaseTimeout = 2 * time.Second

// Claim takes records from a queue and leases them to the client. Before it leases records that make a large response,
// it reserves memory for them. The caller must release the reserved bytes once it has sent the response. A claim holds
// no memory while it waits for records, and no lease while it waits for memory.
func (q Queues) Claim(
	ctx context.Context, req *quirev1.ClaimRequest, memory Reserver,
) (res *quirev1.ClaimResponse, reserved int, err error) {
	q.nameConsumer(req)
	if err := q.s.begin(ctx, MayShare, Read, &req.Topic); err != nil {
		return nil, 0, err
	}
	req.WaitedMs = 0
	start := time.Now()
	until := start.Add(time.Duration(req.WaitMs) * time.Millisecond)
	for {
		// Once memory is reserved, accept the records that fit in it instead of waiting for a larger reservation.
		req.MaxBytes, req.AcceptFewer = uint32(max(reserved, unreservedClaimBytes)), reserved > 0
		res, err = coordinate[*quirev1.ClaimResponse](ctx, q.s, req)
		if cause := context.Cause(ctx); len(res.GetRecords()) > 0 && cause != nil && status.CodeOf(cause) != status.Unavailable {
			// The client has left. Unavailable would mean that this broker has ended the request, and still sends its response.
			q.releaseUnsent(ctx, req, res)
			res, err = nil, status.New(status.Canceled, "the claim was canceled: %w", cause)
		}
		if len(res.GetRecords()) > 0 {
			if q.s.HasQuota() {
				q.s.meter.CountRead(res.SizeVT())
			}
			return res, reserved, nil
		}
		memory.Release(reserved)
		switch left := time.Until(until); {
		case res.GetNeededBytes() > 0:
			reserved, req.WaitMs = int(res.NeededBytes), 0
			if err := memory.Reserve(ctx, reserved); err != nil {
				return nil, 0, err
			}
		case err != nil || reserved == 0 || res.GetClaimAgain() || res.GetEnded() || left <= 0:
			return res, 0, err
		default: // another consumer has taken the records
			reserved, req.WaitMs, req.WaitedMs = 0, uint32(Millis(left)), uint32(Millis(time.Since(start)))
		}
	}
}

// releaseUnsent returns the records of a response that its client will not receive to their queue, so that they lose no attempt.
// If that fails, their leases expire.
func (q Queues) releaseUnsent(ctx context.Context, req *quirev1.ClaimRequest, res *quirev1.ClaimResponse) {
	release := &quirev1.SettleRequest{Topic: req.Topic, Queue: req.Queue, Verdict: quirev1.SettleRequest_VERDICT_RELEASE}
	for _, r := range res.Records {
		release.Receipts = append(release.Receipts, r.Receipt)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	_, _ = coordinate[*quirev1.SettleResponse](ctx, q.s, release)
}

// EndClaims makes the waiting claims of a worker return, on all brokers.
func (q Queues) EndClaims(ctx context.Context, req *quirev1.EndClaimsRequest) (*quirev1.EndClaimsResponse, error) {
	return share[*quirev1.EndClaimsResponse](ctx, q.s, req, &req.Topic)
}
