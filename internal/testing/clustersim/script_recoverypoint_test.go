//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

const manifestInterval = 2 * time.Second

// withManifests is like scenario, but the cluster has the topic "t" and writes recovery manifests.
func withManifests(t *testing.T, script func(w *world, n1, n2, n3 *machine)) {
	p := plan{
		nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, pace: 200 * time.Millisecond,
		recoveryInterval: manifestInterval,
	}
	simulate(t, p, func(w *world) {
		w.enter("script")
		w.createAt(w.machines[1], "t", client.TopicLog)
		w.awaitRecoveryPoint(w.machines[1])
		script(w, w.machines[0], w.machines[1], w.machines[2])
	})
}

// expectRecoveryStatus waits until check accepts the state of the recovery manifests that m reports.
func (w *world) expectRecoveryStatus(m *machine, name string, check func(*client.RecoveryStatus) bool) {
	c := w.via(m)
	w.eventually(name, func(ctx context.Context) error {
		s, err := c.Admin().ClusterStatus(ctx)
		switch {
		case err != nil:
			return err
		case s.Bucket == nil || s.Bucket.Recovery == nil:
			return errors.New("the status says nothing about recovery manifests")
		case !check(s.Bucket.Recovery):
			return fmt.Errorf("%s reports %+v", m.name, *s.Bucket.Recovery)
		}
		return nil
	})
}

// awaitRecoveryPoint appends a record, and waits for a complete manifest that has it.
func (w *world) awaitRecoveryPoint(m *machine) {
	w.eventually("write", produce(w.via(m), "t", 1))
	written := time.Now()
	w.expectRecoveryStatus(m, "recovery-point", func(r *client.RecoveryStatus) bool { return r.Complete.After(written) && !r.Superseded })
}

func TestLateFenceOfDeposedLeaderStopsNoManifests(t *testing.T) {
	withManifests(t, func(w *world, n1, n2, n3 *machine) {
		const delay = time.Minute
		var stalled atomic.Bool
		w.bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpPut && strings.HasSuffix(key, "/fence") && stalled.CompareAndSwap(false, true) {
				return faultbucket.Fault{Delay: delay}
			}
			return faultbucket.Fault{}
		})
		w.must(produce(w.admin, "t", 1)(w.ctx))
		time.Sleep(2 * manifestInterval)
		heal := faults["isolate"](w, n1)
		w.awaitRecoveryPoint(n2)
		time.Sleep(delay)
		heal()
		w.awaitRecoveryPoint(n3)
		w.awaitHealth()
	})
}

func TestRecoveryPointIsKnownAfterFailoverWithoutBucket(t *testing.T) {
	withManifests(t, func(w *world, n1, n2, n3 *machine) {
		failed := time.Now()
		w.bucket.Fail(objstore.ErrUnavailable)
		defer faults["kill"](w, n1)()
		for _, m := range []*machine{n2, n3} {
			w.expectRecoveryStatus(m, "age", func(r *client.RecoveryStatus) bool {
				return r.Failures > 0 && r.Complete.Sub(failed).Abs() < 2*manifestInterval && r.Age > 0
			})
		}
		w.bucket.Inject(nil)
		w.awaitRecoveryPoint(n3)
	})
}

func TestRolledBackClusterKeepsRecoveryPointUntilAdopted(t *testing.T) {
	withManifests(t, func(w *world, _, n2, _ *machine) {
		// restartAll lets change replace the disks while all nodes are off.
		restartAll := func(change func(i int, m *machine)) {
			heal := faults["blackout"](w, nil)
			for i, m := range w.machines {
				change(i, m)
			}
			heal()
		}
		var snapshots []*faultfs.FS
		restartAll(func(_ int, m *machine) { snapshots = append(snapshots, m.fs.Clone()) })
		w.awaitRecoveryPoint(n2)
		var manifests []string
		restartAll(func(i int, m *machine) { m.fs, manifests = snapshots[i], w.bucket.Keys("recovery/") })
		w.eventually("write", produce(w.via(n2), "t", 1))
		time.Sleep(time.Minute)
		for _, m := range w.machines {
			w.expectRecoveryStatus(m, "superseded", func(r *client.RecoveryStatus) bool { return r.Superseded })
		}
		if now := w.bucket.Keys("recovery/"); !slices.Equal(now, manifests) {
			w.failf("replaced", "the manifests changed from %q to %q", manifests, now)
		}
		_, err := w.via(n2).Admin().AdoptBucket(w.ctx, client.BucketAdoption{Force: true})
		w.must(err)
		w.awaitRecoveryPoint(n2)
		w.awaitHealth()
	})
}
