package bench

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/fleet"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/record"
)

// The p99 of a machine drifts by more than what is measured here. So writers never stop, and time is cut into slices: bad logins
// go to the broker, to nobody, to a minimal server, and so on. A refusal that is held back comes in a slice of its own kind.
const (
	sliceBroker = iota
	sliceQuiet
	sliceLeast
	sliceKinds

	sliceTime = transport.SlowRefusal / (3 * sliceKinds)
)

func sliceAt(at time.Duration) int { return int(at/sliceTime) % sliceKinds }

// refusals measures what others notice of bad logins.
func (r *run) refusals(ctx context.Context, b *fleet.Broker, url string, times *SecureTimes) error {
	r.tell("writing beside %d bad logins a second, and without", r.Logins)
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
	if _, err := c.CreateTopic(ctx, refusalsTopic, client.TopicConfig{Settings: map[string]string{"fsync": r.Fsync}}); err != nil {
		return err
	}
	trying, stop := context.WithCancel(ctx)
	began := time.Now()
	var flood errgroup.Group
	flood.Go(func() (err error) {
		times.Refused, err = r.flood(trying, began, [sliceKinds]*badLogins{sliceBroker: &atBroker, sliceLeast: &atLeast})
		return err
	})
	tasks.Pause(ctx, transport.SlowRefusal) // until answers come as fast as requests
	p99, err := r.writeInSlices(ctx, c, began)
	stop()
	times.Refusals, times.LeastRefusals = p99[sliceBroker]/p99[sliceQuiet], p99[sliceLeast]/p99[sliceQuiet]
	return errors.Join(err, flood.Wait(), atBroker.drain(), atLeast.drain())
}

const refusalsTopic = "beside-refusals"

// flood tries logins until ctx ends, and says how many a second went to the broker in its slices.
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

// writeInSlices gives the p99 in each kind of slice.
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
