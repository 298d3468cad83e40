// Package demo implements `quire demo`, a tour of Quire on real data that takes less than a minute.
//
// It starts a broker as a child process, loads the earthquakes of 2016 and reads them back. It then follows the
// tail, reads one cache in every way, uses counters, splits and merges a topic under load, consumes through a queue and a group,
// and kills the broker twice: in the middle of a load, and while workers commit transactions. Every printed figure
// is measured in that run, and the demo fails if a guarantee is violated.
//
// RunLive implements `quire demo --console`, which keeps a cluster busy for the web console.
//
// The caller supplies the command that starts the broker.
package demo

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/status"
)

// Options configures the demo. Program and OnStep are required.
type Options struct {
	// Dir is the broker's data directory. It must be empty or not exist, and is kept afterwards. If Dir is "",
	// a temporary directory is used and removed.
	Dir string
	// Program is the command line that runs a broker. Flags for the data directory and the addresses are
	// appended to it.
	Program []string
	// Env is the environment of the broker.
	Env []string
	// OnStep is called with the result of each completed step.
	OnStep func(Step) error
	// Meter, if not nil, starts a progress bar for total records.
	Meter func(label string, total int64) Meter
}

// Meter is a progress bar.
type Meter interface {
	Set(n int64)
	End()
}

// run holds the state of one run of the demo.
type run struct {
	Options
	quakes *quakes
	// broker is a separate process, so that it can be killed abruptly. log is the path of its log file.
	broker *devcluster.Broker
	log    string
	client *client.Client
	// kept holds a cursor saved while reading the records back, and the verifier's state at that point. The
	// demo resumes from it after the broker is killed.
	kept struct {
		cursor string
		seen   *verifier
	}
	// lost records which writes were acknowledged, and which got no response, when the broker was killed.
	lost    *outcomes
	started time.Time
}

// The topics that the demo creates.
const (
	mainTopic    = "earthquakes"
	liveTopic    = "live"
	latestTopic  = "latest"
	classesTopic = "magnitudes"
	rangesTopic  = "ranges"
	sharedTopic  = "shared"
	crashTopic   = "interrupted"
)

// runTimeout limits the whole demo, which usually takes a few seconds.
const runTimeout = 2 * time.Minute

// Run runs all steps of the demo. It stops every process that it started, even if ctx is canceled.
func Run(ctx context.Context, opts Options) (err error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	r := &run{Options: opts, started: time.Now()}
	if r.quakes, err = load(); err != nil {
		return err
	}
	remove, err := r.prepare()
	if err != nil {
		return err
	}
	defer func() {
		r.stop()
		if e := remove(); err == nil && e != nil {
			err = status.New(status.Internal, "remove the demo data: %w", e)
		}
	}()
	for _, step := range []func(context.Context) (Step, error){
		r.start, r.load, r.readBack, r.follow, r.readByKey, r.reshape, r.share, r.crash, r.recover, r.resume, r.transact,
	} {
		s, err := step(ctx)
		if err != nil {
			return r.explain(ctx, err)
		}
		if err := r.OnStep(s); err != nil {
			return err
		}
	}
	return r.OnStep(r.end())
}

// prepare sets up the data and log paths, and returns a function that removes the temporary files.
func (r *run) prepare() (remove func() error, err error) {
	switch entries, err := os.ReadDir(r.Dir); {
	case r.Dir == "" || errors.Is(err, os.ErrNotExist):
	case err != nil:
		return nil, status.New(status.UsageError, "cannot use the directory: %w", err)
	case len(entries) > 0:
		return nil, status.New(status.UsageError, "%s is not empty; the demo needs an empty or new directory", r.Dir)
	}
	home, err := os.MkdirTemp("", "quire-demo-")
	if err != nil {
		return nil, status.New(status.Internal, "create a temporary directory: %w", err)
	}
	r.log = filepath.Join(home, "log")
	if r.Dir == "" {
		r.Dir = filepath.Join(home, "data")
	}
	return func() error { return os.RemoveAll(home) }, nil
}

// stop closes the client and kills the broker.
func (r *run) stop() {
	if r.client != nil {
		_ = r.client.Close()
	}
	if r.broker != nil {
		r.broker.Kill()
	}
}

// explain appends the end of the broker's log to err, since the broker may be the cause.
func (r *run) explain(ctx context.Context, err error) error {
	if r.broker == nil || ctx.Err() != nil {
		return err
	}
	if said := r.broker.LogTail(4); said != "" {
		err = &status.Error{Code: status.CodeOf(err), Message: err.Error() + "; last lines of the broker's log: " + said, Err: err}
	}
	return err
}

// meter starts a progress bar, or returns a no-op if Options.Meter is nil.
func (r *run) meter(label string, total int) Meter {
	if r.Meter == nil {
		return noopMeter{}
	}
	return r.Meter(label, int64(total))
}

type noopMeter struct{}

func (noopMeter) Set(int64) {}
func (noopMeter) End()      {}
