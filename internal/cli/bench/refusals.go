package bench

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/record"
)

// A machine's p99 latency drifts by more than the effect measured here. So the writers run continuously, while
// short time slices rotate between three modes: bad logins go to the broker, nowhere, or to the baseline
// server. The slice length is chosen so that a delayed rejection falls into a slice of the same mode as its
// request.
const (
	sliceBroker = iota
	sliceQuiet
	sliceBaseline
	sliceKinds

	sliceTime = tlsconf.RejectionDelay / (3 * sliceKinds)
)

func sliceAt(at time.Duration) int { return int(at/sliceTime) % sliceKinds }

// refusals measures how a flood of failed logins affects the latency of writers.
func (r *run) refusals(ctx context.Context, b *devcluster.Broker, url string, times *SecureTimes) error {
	r.progressf("writing with and without %d failed logins per second", r.Logins)
	least, leastPin, err := r.launchRefuser(ctx)
	if err != nil {
		return err
	}
	defer least.Kill()
	var atBroker, atLeast badLogins
	defer atBroker.close()
	defer atLeast.close()
	_, pin, _ := strings.Cut(url, "?pin=")
	if err := errors.Join(atLeast.dial(ctx, least.Addr, leastPin, r.Logins), atBroker.dial(ctx, b.HTTP, pin, r.Logins)); err != nil {
		return err
	}
	c, err := client.Dial(ctx, url)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Admin().CreateTopic(ctx, refusalsTopic, client.TopicConfig{Settings: map[string]string{"fsync": r.Fsync}}); err != nil {
		return err
	}
	trying, stop := context.WithCancel(ctx)
	began := time.Now()
	var flood errgroup.Group
	flood.Go(func() (err error) {
		times.Refused, err = r.flood(trying, began, [sliceKinds]*badLogins{sliceBroker: &atBroker, sliceBaseline: &atLeast})
		return err
	})
	tasks.Pause(ctx, tlsconf.RejectionDelay) // wait until responses arrive at the request rate
	p99, err := r.writeInSlices(ctx, c, began)
	stop()
	times.Refusals, times.LeastRefusals = p99[sliceBroker]/p99[sliceQuiet], p99[sliceBaseline]/p99[sliceQuiet]
	return errors.Join(err, flood.Wait(), atBroker.drain(), atLeast.drain())
}

const refusalsTopic = "beside-refusals"

// flood sends failed logins until ctx is canceled. Their destination changes with each time slice: the broker,
// the baseline server, or none. It returns the logins per second that the broker received during its time
// slices.
func (r *run) flood(ctx context.Context, began time.Time, to [sliceKinds]*badLogins) (perSecond float64, err error) {
	pace := paceOf(0, 1, float64(r.Logins))
	for n := uint64(0); err == nil && ctx.Err() == nil; n++ {
		due, _ := pace.wait(ctx.Done(), n, time.Since(began))
		if l := to[sliceAt(due)]; l != nil {
			err = l.try()
		}
	}
	return float64(to[sliceBroker].tried*sliceKinds) / time.Since(began).Seconds(), err
}

// writeInSlices writes continuously and returns three p99 write latencies: for the time slices in which failed
// logins go to the broker, nowhere, and to the baseline server.
func (r *run) writeInSlices(ctx context.Context, c *client.Client, began time.Time) (p99 [sliceKinds]float64, err error) {
	times := [sliceKinds]*Latencies{NewLatencies(), NewLatencies(), NewLatencies()}
	end := time.Since(began) + sliceKinds*time.Duration(r.Alternations)*r.Duration
	var writers errgroup.Group
	for w := range r.Writers {
		writers.Go(func() (err error) {
			rec := record.Record{Value: make([]byte, r.Payload)}
			var wrote [sliceKinds]bool
			for at := time.Since(began); err == nil && (at < end || slices.Contains(wrote[:], false)); at = time.Since(began) {
				_, err = c.Produce(ctx, refusalsTopic, rec)
				times[sliceAt(at)].Add(w, time.Since(began)-at)
				wrote[sliceAt(at)] = true
			}
			return err
		})
	}
	err = writers.Wait()
	for kind, l := range times {
		p99[kind] = l.Quantiles().P99
	}
	return p99, err
}
