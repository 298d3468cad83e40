package httpfront

import (
	"net/http"
	"strings"

	"github.com/quirelog/quire/internal/auth/quota"
)

// checkQuota throttles or rejects a request that exceeds the client's quota. It runs before the request takes
// memory or locks that other clients need.
func (q *request) checkQuota() error {
	use, counts := q.route.use()
	if !counts {
		return nil
	}
	if err := q.meter.Admit(q.Context(), use); err != nil {
		return err
	}
	if use == quota.Read {
		q.w.pace = func(n int) {
			q.slowDown(quota.Read)
			q.meter.CountRead(n)
		}
	}
	return nil
}

// slowDown throttles a request in the middle of its body or response, when it is too late to reject it.
func (q *request) slowDown(use quota.Use) {
	if q.meter.InDebt(use) {
		ctx, cancel := q.waitContext()
		defer cancel()
		q.meter.Wait(ctx, use)
	}
}

// use returns the quota that a route is charged to, if any. Topic administration, acknowledgements and
// heartbeats are never limited.
func (r *route) use() (use quota.Use, counts bool) {
	switch r.path {
	case "/v1/topics", topicPath, queuePath + "/settle", groupPath + "/leave", groupPath + "/heartbeat":
		return 0, false
	}
	switch {
	case r.access != writes:
		return quota.Read, r.access == reads
	case r.method == http.MethodDelete, strings.HasPrefix(r.path, deadLettersPath):
		return quota.Free, true
	}
	return quota.Write, true
}
