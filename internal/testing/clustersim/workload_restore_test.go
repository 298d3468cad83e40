//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
)

// shop is a set of topics whose contents must agree in every backup. Workers bill each order with a transaction. Some orders
// are delayed, retried, or rejected and redriven. Another client writes to two logs in turn.
type shop struct {
	w      *world
	orders *logModel
}

// restoreWorkload takes backups during the faults. Afterwards it restores some of them, and a recovery manifest, on new
// brokers, and promotes a standby. Once workers have finished there, each order must have been billed exactly once.
func restoreWorkload(w *world) {
	s := &shop{w: w, orders: w.emptyLog("sold")}
	for _, topic := range []string{"bills", "ping", "pong"} {
		w.createTopic(topic, client.TopicLog)
	}
	w.createTopic("billed", client.TopicCounter)
	w.createTopic("paid", client.TopicCounter)
	w.configureQueue("sold", chance(2))
	ready := time.Now().UTC().Format("2006-01-02T150405Z~") // sorts after the manifests that may lack the shop
	s.takeOrders()
	s.billOrders()
	s.playPingPong()

	dir, source := backup.NewDir(vfs.NewMem(), "backups"), w.client("backup").Admin()
	ackedBefore := map[string]int{}
	create := func(ctx context.Context) error {
		acked := len(s.orders.acked)
		done, err := dir.Create(ctx, source, archive.Config{})
		if w.logf("backup %s: stale %v, error %v", done.Name, done.Stale, err); err != nil {
			return err
		}
		if !done.Cut || done.Partial() {
			return fmt.Errorf("backup %s is not a complete cut: %+v", done.Name, done.Stale)
		}
		ackedBefore[done.Name] = acked
		return nil
	}
	w.writers.Go(func() {
		for sleep(w.writing, rand.N(12*time.Second)) {
			_ = create(w.writing) // it may fail during a fault
		}
	})
	followed := standby.Source{Backups: dir.Repository}
	if w.recoveryInterval > 0 {
		followed = standby.Source{Bucket: w.bucket}
	}
	site := w.follow(followed)
	w.finalChecks = append(w.finalChecks, func() {
		w.completeBackup(create)
		names := namesOf(ackedBefore)
		for _, name := range slices.Compact([]string{pick(names[:min(4, len(names))]...), pick(names...)}) {
			s.checkCopy(w.restore(dir.Repository, name), name, ackedBefore[name])
		}
		if site.stored > ready {
			disk, name := site.promote(standby.Source{})
			if followed.Bucket != nil {
				clear(ackedBefore) // a manifest can have the name of a backup
			}
			s.checkCopy(disk, name, ackedBefore[name])
		}
		s.checkRecovery(ready)
	})
}

// completeBackup is like eventually, but does not interrupt a backup after a minute. Each attempt takes a round trip for
// every segment that no finished backup has, and a run can leave thousands of them on a slow network.
func (w *world) completeBackup(create func(context.Context) error) {
	w.eventually("backup", func(context.Context) error {
		ctx, cancel := context.WithTimeout(w.ctx, 2*eventualTimeout)
		defer cancel()
		return create(ctx)
	})
}

func (s *shop) takeOrders() {
	a := s.w.actor("customer")
	s.w.repeat(func(ctx context.Context) {
		r := s.orders.next()
		if chance(4) {
			r.NotBefore = time.Now().Add(between(100*time.Millisecond, 3*time.Second))
		}
		s.orders.write(ctx, a, r)
	})
}

func bill(job client.Job) {
	job.Tx.Add("billed", []byte("n"), 1)
	job.Tx.Append("bills", record.Record{Key: job.Key, Value: job.Value})
	job.Tx.Add("paid", fmt.Append(nil, number(job.Value)%3), 1)
}

func (s *shop) billOrders() {
	a := s.w.slowActor("cashiers")
	q := s.w.client(a.name).Queue("sold", "q")
	s.w.consume(a.name, false, func(ctx context.Context) error {
		return q.Process(ctx, func(_ context.Context, job client.Job) error {
			a.note(nil)
			switch {
			case chance(8):
				return client.ErrReject
			case job.Attempt == 1 && chance(8):
				return errors.New("the handler failed")
			}
			bill(job)
			return nil
		}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second))
	})
	s.w.writers.Go(func() {
		for sleep(s.w.writing, rand.N(8*time.Second)) {
			ctx, cancel := context.WithTimeout(s.w.writing, 10*time.Second)
			s.w.logf("redrive: %v", redriveAll(ctx, q))
			cancel()
		}
	})
}

func redriveAll(ctx context.Context, q *client.Queue) error {
	letters, err := client.Collect(q.DeadLetters(ctx))
	for _, letter := range letters {
		err = errors.Join(err, q.Redrive(ctx, pick(letter.ID, letter.RecordID)))
	}
	return err
}

// playPingPong writes each number to one log until that is acknowledged, and then to the other.
func (s *shop) playPingPong() {
	a, n := s.w.actor("player"), 0
	s.w.repeat(func(ctx context.Context) {
		for range 6 {
			if _, err := a.Produce(ctx, [2]string{"ping", "pong"}[n%2], record.Record{Key: fmt.Append(nil, n), Value: fmt.Append(nil, n)}); !a.note(err) {
				return
			}
			n++
		}
	})
}

// checkRecovery restores one of the cluster's complete recovery manifests, if its name sorts after ready.
func (s *shop) checkRecovery(ready string) {
	clusters, err := archive.ListRecoverable(s.w.ctx, s.w.bucket)
	if s.w.must(err); len(clusters) == 0 {
		return
	}
	// The cluster prunes only older manifests than the last five while this one is read.
	manifests, names := archive.RecoveryOf(s.w.bucket, clusters[0].Owner).Repository, clusters[0].Manifests
	name := pick(names[max(0, len(names)-5):]...)
	summary, _, err := manifests.Load(s.w.ctx, name)
	s.w.must(err)
	if name > ready && !summary.Partial() {
		s.checkCopy(s.w.restore(manifests, name), name, 0)
	}
}

const restoredHost = "restored"

// withRestored starts a single broker from a backup, and calls f with a client of it. The context ends when f returns.
func (w *world) withRestored(from *archive.Repository, name string, f func(context.Context, *client.Client)) {
	w.withBroker(w.restore(from, name), f)
}

func (w *world) restore(from *archive.Repository, name string) *faultfs.FS {
	w.logf("restoring %s from %v", name, from)
	disk := newDisk()
	// Copying and syncing take time, or a large restore would look like a busy loop.
	takeTime := func(_, _ uint64) { time.Sleep(time.Microsecond) }
	_, err := from.Restore(w.ctx, archive.Target{FS: slowSyncs(disk, func() {}), Path: "d", Backup: name, Download: true, Progress: takeTime})
	w.must(err)
	return disk
}

func (w *world) withBroker(disk *faultfs.FS, f func(context.Context, *client.Client)) {
	m := &machine{w: w, name: restoredHost, fs: disk, alone: true}
	m.start()
	c := w.via(m)
	working, stop := context.WithCancel(w.ctx)
	f(working, c)
	stop()
	_ = c.Close()
	m.terminate(m.proc)
}

// checkCopy runs a restored backup, which must have at least the given number of acknowledged orders.
func (s *shop) checkCopy(disk *faultfs.FS, name string, acked int) {
	w := s.w
	w.withBroker(disk, func(working context.Context, c *client.Client) {
		q := c.Queue("sold", "q")
		w.background.Go(func() {
			_ = q.Process(working, func(_ context.Context, job client.Job) error { bill(job); return nil }, client.ProcessWorkers(16))
		})
		w.eventually("restore-not-exact", func(ctx context.Context) error {
			if err := redriveAll(ctx, q); err != nil {
				return err
			}
			if d, err := q.Describe(ctx); err != nil || d.Depth > 0 {
				return fmt.Errorf("backup %s: queue %+v, error %v", name, d, err)
			}
			return s.checkSums(ctx, c, name, acked)
		})
	})
}

func (s *shop) checkSums(ctx context.Context, c *client.Client, name string, acked int) error {
	logs := map[string]map[int]int{}
	for _, topic := range []string{"sold", "bills", "ping", "pong"} {
		logs[topic] = map[int]int{}
		r, err := c.Read(ctx, topic, client.FromStart())
		if err != nil {
			return err
		}
		for rec, err := range r.All() {
			if err != nil {
				return err
			}
			logs[topic][number(rec.Value)]++
		}
	}
	for n := range len(logs["ping"]) + len(logs["pong"]) {
		if logs["ping"][n]+logs["pong"][n] == 0 {
			return fmt.Errorf("backup %s lacks write %d, but has a later one", name, n)
		}
	}
	for _, n := range s.orders.acked[:acked] {
		if logs["sold"][n] == 0 {
			return fmt.Errorf("backup %s lacks order %d, which was acknowledged before it began", name, n)
		}
	}
	for n := range logs["sold"] {
		if logs["bills"][n] != 1 {
			return fmt.Errorf("backup %s: order %d has %d bills", name, n, logs["bills"][n])
		}
	}
	billed, err := c.Counter("billed").Get(ctx, []byte("n"))
	var paid int64
	for key := range 3 {
		sum, getErr := c.Counter("paid").Get(ctx, fmt.Append(nil, key))
		paid, err = paid+sum, errors.Join(err, getErr)
	}
	if orders := int64(len(logs["sold"])); err != nil || billed != orders || paid != orders || len(logs["bills"]) != len(logs["sold"]) {
		return fmt.Errorf("backup %s: %d orders, %d bills, and the sums %d and %d; error %v", name, orders, len(logs["bills"]), billed, paid, err)
	}
	return nil
}
