//go:build ci && upgrade

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// A cluster below the floor stores delayed jobs under keys of their own, and dead letters in one store. Both move once the last node is
// upgraded. Jobs fall due, are retried and are rejected throughout.
func TestUpgradeKeepsEveryDelayedJobAndDeadLetter(t *testing.T) {
	released := os.Getenv("QUIRE_RELEASED")
	if released == "" {
		t.Fatal("QUIRE_RELEASED does not name the program of a released build")
	}
	c := &cluster{t: t, dir: t.TempDir()}
	w := &waitingLoad{t: t, acked: map[string]bool{}, seen: map[string]bool{}}
	const secret = "a secret of the tests, long enough"
	file := filepath.Join(c.dir, "secret")
	w.must(os.WriteFile(file, []byte(secret), 0o600))
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.released, m.extra = released, []string{"--secret-file", file}
		c.start(m)
	}
	c.status("three released nodes", allAlive(3))
	w.cl = c.dial()
	_, err := w.cl.Admin().CreateTopic(t.Context(), "jobs", client.TopicConfig{})
	w.must(err)
	w.queue = w.cl.Queue("jobs", "q")
	_, err = w.queue.Alter(t.Context(), map[string]string{"max-attempts": "0"})
	w.must(err)

	ctx, stop := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	t.Cleanup(func() { stop(); worker.Wait() })
	worker.Go(func() { w.work(ctx) })
	w.round()
	for m, program := range c.upgradeSteps() {
		w.must(m.Stop(waitTimeout))
		m.released, m.extra = program, secretFlags(program, secret, file)
		c.restart(m)
		w.round()
	}
	w.round()
	w.check()
	c.killAll()
	c.restart(c.nodes...)
	w.check()
}

// waitingLoad produces jobs whose values start with what becomes of them: "tomorrow", "dead", "retry" or "plain".
type waitingLoad struct {
	t     *testing.T
	cl    *client.Client
	queue *client.Queue
	// produced holds the values of all jobs.
	produced []string

	mu sync.Mutex
	// seen holds the jobs that the worker has tried to ack or reject, and acked those for which that was confirmed.
	seen, acked map[string]bool
}

func (w *waitingLoad) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// round produces jobs that fall due during the next 20 s or tomorrow, and waits until the worker has finished some.
func (w *waitingLoad) round() {
	p, finished := w.cl.NewProducer("jobs"), w.finished()
	for i := range 2000 {
		kind, delay := []string{"tomorrow", "dead", "retry", "plain"}[i%4], time.Duration(i)*10*time.Millisecond
		if kind == "tomorrow" {
			delay += 24 * time.Hour
		}
		value := fmt.Sprint(kind, len(w.produced))
		w.produced = append(w.produced, value)
		w.must(p.Send(w.t.Context(), record.Record{Value: []byte(value), NotBefore: time.Now().Add(delay)}, nil))
	}
	w.must(p.Close(w.t.Context()))
	eventually(w.t, "finished jobs", func() bool { return w.finished() > finished+200 })
}

func (w *waitingLoad) finished() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.seen)
}

func (w *waitingLoad) work(ctx context.Context) {
	for ctx.Err() == nil {
		jobs, _ := w.queue.Claim(ctx, 50, client.ClaimLease(5*time.Second), client.ClaimMaxWait(time.Second)) // fails during restarts
		var settling sync.WaitGroup
		for _, job := range jobs {
			settling.Go(func() { w.settle(ctx, job) })
		}
		settling.Wait()
	}
}

func (w *waitingLoad) settle(ctx context.Context, job client.Job) {
	value := string(job.Value)
	w.mu.Lock()
	if early := time.Until(job.NotBefore); w.acked[value] || early > 100*time.Millisecond {
		w.t.Errorf("job %s was delivered after its ack, or %v early", value, early)
	}
	w.mu.Unlock()
	var err error
	switch {
	case strings.HasPrefix(value, "retry") && job.Attempt == 1:
		_ = job.Nack(ctx, "later", 11*time.Second) // otherwise the lease expires
		return
	case strings.HasPrefix(value, "dead"):
		err = job.Reject(ctx, "poison")
	default:
		err = job.Ack(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen[value], w.acked[value] = true, err == nil
}

// check waits until only tomorrow's jobs are pending, and compares the queue's listings with what was produced.
func (w *waitingLoad) check() {
	t, ctx := w.t, w.t.Context()
	with := func(prefix string, values []string) []string {
		return slices.Sorted(slices.Values(slices.DeleteFunc(slices.Clone(values), func(v string) bool { return !strings.HasPrefix(v, prefix) })))
	}
	tomorrow, dead := with("tomorrow", w.produced), with("dead", w.produced)
	eventually(t, "all jobs that are due", func() bool { return w.finished() >= len(w.produced)-len(tomorrow) })
	eventually(t, "only tomorrow's jobs in the queue", func() bool {
		d, err := w.queue.Describe(ctx)
		return err == nil && d.Depth == uint64(len(tomorrow)) && d.Delayed == d.Depth && d.Missed == 0
	})
	var listed []string
	for job, err := range w.queue.Delayed(ctx) {
		w.must(err)
		listed = append(listed, string(job.Value))
	}
	for letter, err := range w.queue.DeadLetters(ctx) {
		w.must(err)
		listed = append(listed, string(letter.Value))
	}
	if slices.Sort(listed); !slices.Equal(listed, slices.Concat(dead, tomorrow)) {
		t.Fatalf("%d dead letters and %d delayed jobs are listed, want %d and %d", len(with("dead", listed)), len(with("tomorrow", listed)), len(dead), len(tomorrow))
	}
	eventually(t, "the exact count of dead letters", func() bool {
		d, err := w.queue.Describe(ctx)
		return err == nil && d.Dead == uint64(len(dead))
	})
}
