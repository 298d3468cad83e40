package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ClaimWorker sets the ID by which [Queue.EndClaims] finds the claim: 1 to 64 bytes of printable ASCII, chosen at random for each
// loop that claims. [Queue.Process] chooses its own.
func ClaimWorker(id string) ClaimOption {
	return func(c *claim) { c.workerID = id }
}

// EndClaims makes the calls of [Queue.Claim] with the given [ClaimWorker] return at once, with or without jobs. Use it to stop
// a loop that claims. Canceling the context instead can drop a response, whose jobs then wait out their leases and lose an attempt.
//
// It affects only the claims that have reached a broker, so repeat it until they have all returned, and release the jobs that they
// return. It returns [status.NotSupported] before feature level 10.
func (q *Queue) EndClaims(ctx context.Context, worker string) error {
	m := &quirev1.EndClaimsRequest{Topic: q.topic, Queue: q.name, Worker: worker}
	return q.c.request(ctx, m, &quirev1.EndClaimsResponse{}, "ending the claims from queue "+q.name+" of "+q.topic)
}
