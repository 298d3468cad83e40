//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"
)

// eventualTimeout is the virtual time within which anything that has no tighter deadline must happen.
const eventualTimeout = 2 * time.Minute

func (w *world) enter(phase string) {
	w.phase = phase
	w.logf("PHASE %s", phase)
}

// logf formats the line even without -trace, so that tracing does not change the run.
func (w *world) logf(format string, args ...any) {
	line := fmt.Sprintf("%8.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	if *trace {
		_, _ = os.Stdout.WriteString(line)
	}
}

// failf reports the first violation of each check.
func (w *world) failf(check, format string, args ...any) {
	if !w.failed[check] {
		w.failed[check] = true
		w.t.Fail()
		fmt.Printf("VIOLATION seed=%d %s phase=%s at=%.3f: %s\n", *seed, check, w.phase, time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// must ends the run with a violation if err is not nil.
func (w *world) must(err error) {
	if err != nil {
		w.failf("script", "%v", err)
		w.abort()
	}
}

// within reports whether f succeeds within the limit. If not, that is a violation.
func (w *world) within(limit time.Duration, check string, f func(context.Context) error) bool {
	for began := time.Now(); ; time.Sleep(time.Second + time.Since(began)/10) {
		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		err := f(ctx)
		cancel()
		if err == nil {
			return true
		}
		if time.Since(began) >= limit {
			w.failf(check, "after %v: %v", limit, err)
			return false
		}
	}
}

// eventually retries f, and ends the run with a violation if it does not succeed.
func (w *world) eventually(check string, f func(context.Context) error) {
	if !w.within(eventualTimeout, check, f) {
		w.abort()
	}
}

// await waits for g, and ends the run with a violation if that takes too long.
func (w *world) await(check string, g *sync.WaitGroup) {
	done := make(chan struct{})
	go func() { g.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(eventualTimeout):
		w.failf(check, "still running after %v", eventualTimeout)
		w.abort()
	}
}

// abort ends a run that cannot continue.
func (w *world) abort() {
	w.describe()
	w.dumpGoroutines()
	w.report()
	os.Exit(1)
}

// report prints the line from which the runner takes the digest.
func (w *world) report() {
	fmt.Printf("RESULT seed=%d failed=%d virtual=%.0f faults=%d requests=%d writes=%d digest=%016x\n", *seed, len(w.failed),
		time.Since(w.began).Seconds(), w.injected, w.succeeded, w.net.writes, w.net.digest)
}

// describe adds what an operator would see to the trace.
func (w *world) describe() {
	ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
	defer cancel()
	s, err := w.admin.Admin().ClusterStatus(ctx)
	w.logf("status: problems %+v, nodes %+v, error %v", s.Problems, s.Nodes, err)
	for _, t := range w.catalog() {
		for _, r := range t.Ranges {
			w.logf("topic %s range %d: owner %v epoch %d start %d, %d sealed, open %+v", t.Name.Short(), r.ID, r.Owner, r.Epoch, r.Start, len(r.Segments), r.Open)
		}
	}
}

// dumpGoroutines adds all stacks to the trace.
func (w *world) dumpGoroutines() {
	w.scheduler.quiesce(func() {
		if *trace {
			buf := make([]byte, 16<<20)
			_, _ = os.Stderr.Write(buf[:runtime.Stack(buf, true)])
		}
	})
}

// brokerLog adds a broker's log to the trace. It reports a stopped component or damaged data as a violation unless a
// fault explains it, because a later restart would hide the failure.
type brokerLog struct {
	w *world
	p *process
}

func (l brokerLog) Enabled(_ context.Context, v slog.Level) bool {
	return v >= slog.LevelInfo && !l.p.dead
}

func (l brokerLog) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l brokerLog) WithGroup(string) slog.Handler { return l }

func (l brokerLog) Handle(_ context.Context, r slog.Record) error {
	defer runAs(runAs(nil))
	line := r.Message
	for attr := range r.Attrs {
		line += " " + attr.String()
	}
	l.w.logf("  %s %s %s", l.p.host, r.Level, line)
	if r.Message == "sharded busy queue" {
		l.w.shardings++
	}
	failure := r.Level >= slog.LevelError && (strings.Contains(r.Message, " stopped") || strings.Contains(r.Message, "damaged"))
	if failure && !l.p.doomed && !l.p.stopping() {
		l.w.failf("error-log", "%s: %s", l.p.host, line)
	}
	return nil
}
