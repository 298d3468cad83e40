package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// losingLog is a log whose elections all fail at once.
type losingLog struct {
	fakeLog
	elections int
}

func (l *losingLog) State() quorum.State { return quorum.Idle }

func (l *losingLog) AcquireLeadership(quorum.View) error {
	l.elections++
	return nil
}

// A restarted node whose catalog still names it as the leader must not flood the other stores with elections.
func TestFailedElectionIsRetriedAfterInterval(t *testing.T) {
	for name, campaign := range map[string]func(*Leader){
		"DispatchQueued": (*Leader).DispatchQueued, "AcquireLeadership": (*Leader).AcquireLeadership,
	} {
		t.Run(name, func(t *testing.T) {
			r, env := serve(t, catalog.Log)
			log := &losingLog{fakeLog: fakeLog{env}}
			r.Attach(log)
			for want := 1; want <= 3; want++ {
				for range 10 {
					r.OnStateChange(quorum.Idle, quorum.Stale)
					campaign(r)
				}
				if log.elections != want {
					t.Fatalf("started %d elections in %d retry intervals, want %d", log.elections, want, want)
				}
				env.wallTime += ident.Timestamp(RetryInterval.Microseconds())
			}
		})
	}
}

// A deposed leader that cannot read the catalog never learns the outcome of its last appends.
func TestAppendOfDeposedLeaderTimesOut(t *testing.T) {
	r := newRuleRange(t, catalog.Log, ruleNone)
	reply := r.send(firstBatch)
	r.OnStateChange(quorum.Idle, quorum.Deposed)
	for _, want := range []string{"pending", "no_quorum"} {
		if work, _ := r.Work(); !work.Retry {
			t.Fatal("the leader does not ask for the retry timer")
		}
		r.env.wallTime += ident.Timestamp(RetryInterval.Microseconds())
		r.OnRetryTimer(2 * RetryInterval)
		runCallbacks(r.Completions())
		if err := reply.want(want); err != nil {
			t.Fatal(err)
		}
	}
}
