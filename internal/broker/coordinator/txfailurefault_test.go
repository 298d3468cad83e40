//go:build ci

package coordinator_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Each failure adds to the counter once, and only together with its verdict.
func TestFailureCommitsSurviveEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.createTargets()
		r.send(wire.TypeAlterQueueRequest, alterRequest("max-attempts", "0"))
		r.produce("t", "a1")
		verdicts := []quirev1.SettleRequest_Verdict{quirev1.SettleRequest_VERDICT_SNOOZE, nack, quirev1.SettleRequest_VERDICT_REJECT}
		done, w := 0, newWorker(r.cluster)
		w.process([]string{"a1"}, func(job *quirev1.QueueRecord) bool {
			_, err := retry[wire.Message](r.cluster, wire.TypeCommitRequest, failing(verdicts[done], time.Millisecond, adding(1, job)))
			if code := status.CodeOf(err); code == status.StaleReceipt || code == status.Unknown {
				return false // a crash has ended the lease before the transaction was stored, or the sum will show otherwise
			}
			r.check(err)
			done++
			r.wantSum(int64(done))
			w.settled[job.Id] = done == len(verdicts)
			return w.settled[job.Id]
		})
		r.finish()
		w.ackAll()
		r.wantSum(3)
	})
}
