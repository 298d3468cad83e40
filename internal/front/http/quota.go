package httpfront

import (
	"net/http"
	"strings"

	"github.com/quirelog/quire/internal/quota"
)

// checkQuota slows a request down or refuses it, before it takes memory or a turn that others need.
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

// slowDown waits in the middle of a body or an answer, where it is too late to refuse.
func (q *request) slowDown(use quota.Use) {
	if q.meter.Behind(use) {
		ctx, cancel := q.waiting()
		defer cancel()
		q.meter.Wait(ctx, use)
	}
}

// use is what a route counts as. To look after topics and to settle what was read is always admitted.
func (r *route) use() (use quota.Use, counts bool) {
	switch r.path {
	case "/v1/topics", aTopic, aQueue + "/settle", aGroup + "/leave", aGroup + "/heartbeat":
		return 0, false
	}
	switch {
	case r.does != writes:
		return quota.Read, r.does == reads
	case r.method == http.MethodDelete, strings.HasPrefix(r.path, theDead):
		return quota.Free, true
	}
	return quota.Write, true
}
