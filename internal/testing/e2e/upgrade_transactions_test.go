//go:build ci && upgrade

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faults3"
	"github.com/quirelog/quire/record"
)

// Transactions and delayed jobs run throughout a rolling upgrade, and each node trims a topic and reads a tiered one
// at every step. If the release lacks these features, they start once the last node is upgraded.
func TestUpgradeKeepsTransactionsDelaysTrimsAndTiers(t *testing.T) {
	released, dir := os.Getenv("QUIRE_RELEASED"), t.TempDir()
	if released == "" {
		t.Fatal("QUIRE_RELEASED does not name the program of a released build")
	}
	current, secret := filepath.Join(dir, "quire"), filepath.Join(dir, "secret")
	// The nodes of the other tests cannot use a bucket.
	if out, err := exec.Command("go", "build", "-o", current, "github.com/quirelog/quire/cmd/quire").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	bucket := httptest.NewServer(faults3.New())
	t.Cleanup(bucket.Close)
	for name, value := range map[string]string{ // earlier releases ignore the variables, but would reject the flags
		"QUIRE_BUCKET": "s3://test/upgrade", "QUIRE_BUCKET_ENDPOINT": bucket.URL, "QUIRE_BUCKET_RECOVERY_INTERVAL": "2s",
		"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": "",
	} {
		t.Setenv(name, value)
	}
	c := &cluster{t: t, dir: dir}
	w := &shippingLoad{t: t, c: c}
	w.must(os.WriteFile(secret, []byte("a secret of the tests, long enough"), 0o600))
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.released, m.extra = released, []string{"--secret-file", secret}
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	w.cl = c.dial()
	supported := releasedLevel(t, w.cl) >= 7
	if supported {
		w.start()
	}
	for m, program := range c.upgradeSteps() {
		w.must(m.Stop(waitTimeout))
		m.released = cmp.Or(program, current)
		if c.restart(m); supported {
			w.round()
		}
	}
	if !supported {
		w.start()
	}
	w.finish()
}

// shippingLoad produces jobs, most of them delayed, and commits each with an append and an add.
type shippingLoad struct {
	t  *testing.T
	c  *cluster
	cl *client.Client

	rounds   int
	tiered   int // the number of records in the tiered topic
	produced atomic.Int64
	// stopProducer waits for the last job to be acknowledged.
	stopProducer func()
}

func (w *shippingLoad) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// start creates the topics, starts the producer and the worker, and runs the first round.
func (w *shippingLoad) start() {
	ctx := w.t.Context()
	eventually(w.t, "a tiered topic", func() bool { // the feature level may have just risen
		settings := map[string]string{"segment-bytes": "64KiB", "local-bytes": "1"}
		_, err := w.cl.Admin().CreateTopic(ctx, "tiered", client.TopicConfig{Settings: settings})
		return err == nil
	})
	for name, typ := range map[string]string{"jobs": "log", "shipped": "log", "trimmed": "log", "totals": "counter"} {
		_, err := w.cl.Admin().CreateTopic(ctx, name, client.TopicConfig{Type: typ})
		w.must(err)
	}
	_, err := w.cl.Produce(ctx, "jobs", record.Record{Value: []byte("tomorrow"), NotBefore: time.Now().Add(24 * time.Hour)})
	w.must(err)
	var producer, worker sync.WaitGroup
	producing, stop := context.WithCancel(ctx)
	w.stopProducer = func() { stop(); producer.Wait() }
	w.t.Cleanup(func() { w.stopProducer(); worker.Wait() })
	producer.Go(func() { w.produce(producing) })
	worker.Go(func() {
		if err := w.cl.Queue("jobs", "q").Process(ctx, w.ship, client.ProcessWorkers(8), client.ClaimLease(5*time.Second)); err != nil {
			w.t.Error(err)
		}
	})
	w.round()
}

func (w *shippingLoad) produce(until context.Context) {
	for tick := time.Tick(20 * time.Millisecond); until.Err() == nil; <-tick {
		n := w.produced.Add(1)
		job := record.Record{Value: fmt.Append(nil, n), NotBefore: time.Now().Add(time.Duration(n%4) * time.Second)}
		if _, err := w.cl.Produce(w.t.Context(), "jobs", job); err != nil {
			w.t.Errorf("job %d: %v", n, err)
		}
	}
}

func (w *shippingLoad) ship(_ context.Context, job client.Job) error {
	if early := time.Until(job.NotBefore); early > 100*time.Millisecond {
		w.t.Errorf("job %s was delivered %v early", job.Value, early)
	}
	job.Tx.Append("shipped", record.Record{Value: job.Value})
	job.Tx.Add("totals", []byte("jobs"), 1)
	return nil
}

func (w *shippingLoad) values(cl *client.Client, topic string) (values []string) {
	reading, err := cl.Read(w.t.Context(), topic, client.FromStart())
	w.must(err)
	for rec, err := range reading.All() {
		w.must(err)
		values = append(values, strings.TrimSpace(string(rec.Value)))
	}
	return values
}

// moveSegmentToBucket appends to the tiered topic, and waits until a segment of the new records is only in the bucket.
func (w *shippingLoad) moveSegmentToBucket() {
	ctx, first := w.t.Context(), w.tiered
	newSegments := func() (sealed int, released bool) {
		d, err := w.cl.Admin().DescribeTopic(ctx, "tiered")
		if err != nil {
			return 0, false
		}
		for _, s := range d.Ranges[0].Segments {
			if s.Sealed && int(s.Start) >= first && s.End > s.Start {
				sealed, released = sealed+1, released || s.Released
			}
		}
		return sealed, released
	}
	// The newest sealed segment stays on the nodes. One record fills a segment, but more can join it before it is sealed.
	eventually(w.t, "two sealed segments of this round", func() bool {
		_, err := w.cl.Produce(ctx, "tiered", record.Record{Value: fmt.Appendf(nil, "%70000d", w.rounds)})
		w.must(err)
		w.tiered++
		sealed, _ := newSegments()
		return sealed >= 2
	})
	eventually(w.t, "a segment of this round that is only in the bucket", func() bool {
		_, released := newSegments()
		return released
	})
}

// round moves another segment to the bucket, trims and reads through every node, and waits for more transactions.
func (w *shippingLoad) round() {
	t, ctx, shipped := w.t, w.t.Context(), len(w.values(w.cl, "shipped"))
	w.rounds++
	w.moveSegmentToBucket()
	for i, m := range w.c.nodes {
		one := w.c.dial(m)
		if got := w.values(one, "tiered"); len(got) != w.tiered || !slices.IsSorted(got) {
			t.Errorf("round %d: %s reads the tiered records %v", w.rounds, m.name, got)
		}
		if w.rounds > 1 || i > 0 { // the previous node has trimmed all but one record
			eventually(t, "the trim at "+m.name, func() bool { return len(w.values(one, "trimmed")) == 1 })
		}
		_, err := one.Admin().TrimTopic(ctx, "trimmed", client.FromEnd())
		w.must(err)
		_, err = one.Produce(ctx, "trimmed", record.Record{Value: []byte(m.name)})
		w.must(err)
	}
	eventually(t, "more transactions", func() bool { return len(w.values(w.cl, "shipped")) > shipped+10 })
}

// finish checks that each due job took effect exactly once, and that the other one is still delayed.
func (w *shippingLoad) finish() {
	w.stopProducer()
	ctx, want := w.t.Context(), int(w.produced.Load())
	eventually(w.t, "only tomorrow's job in the queue", func() bool {
		d, err := w.cl.Queue("jobs", "q").Describe(ctx)
		return err == nil && d.Depth == 1 && d.Delayed == 1 && len(w.values(w.cl, "shipped")) >= want
	})
	shipped := w.values(w.cl, "shipped")
	slices.Sort(shipped)
	total, err := w.cl.Counter("totals").Add(ctx, []byte("jobs"), 0)
	w.must(err)
	if distinct := len(slices.Compact(shipped)); len(shipped) != want || distinct != want || int(total) != want {
		w.t.Errorf("%d jobs caused %d appends, %d of them distinct, and %d adds", want, len(shipped), distinct, total)
	}
}
