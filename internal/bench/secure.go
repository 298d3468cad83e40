package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// SecureTimes are what TLS and logins cost, over pairs of turns.
type SecureTimes struct {
	// Batches is the rate with TLS in that without, LoneRecord what TLS adds to the p50 of one record without a sync.
	Batches    Spread `json:"batches_to_plain"`
	LoneRecord Spread `json:"lone_record_added_us"`
	// Refusals is the p99 of a writer while the broker refuses logins, in that while nobody tries any. LeastRefusals is the
	// same while a minimal server on this machine refuses them.
	Refusals      float64 `json:"p99_beside_refusals"`
	LeastRefusals float64 `json:"p99_beside_least_refusals"`
	// Refused is how many the broker did refuse.
	Refused float64 `json:"refused_per_second"`
}

// secure sets a broker with TLS and logins against the run's own, which has neither.
func (r *run) secure(ctx context.Context) (err error) {
	data := filepath.Join(r.home, "secure")
	b, err := r.launchOn(ctx, data, "--secure")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Stop(stopLimit)) }()
	file, err := os.ReadFile(filepath.Join(data, "admin-url"))
	if err != nil {
		return err
	}
	url, times := strings.TrimSpace(string(file)), &SecureTimes{}
	if err := r.refusals(ctx, b, url, times); err != nil {
		return err
	}
	r.tell("writing one record at a time, without TLS and with it")
	lone := r.Settings
	lone.Batched, lone.InFlight, lone.Fsync = false, 1, "never"
	if times.LoneRecord, err = r.pairs(ctx, url, lone, func(plain, secure *Result) float64 { return secure.P50 - plain.P50 }); err != nil {
		return err
	}
	r.tell("the same with batches")
	times.Batches, err = r.pairs(ctx, url, r.Settings, func(plain, secure *Result) float64 {
		r.count(secure.Operations, time.Duration(secure.Seconds*float64(time.Second)))
		r.result.Latency, r.result.Quantiles = "of batched records over TLS, in the last turn", secure.Quantiles
		return secure.PerSecond / plain.PerSecond
	})
	r.result.SecureTimes, r.result.Verified = times, err == nil && r.Verify
	return err
}

// writeTo is one turn at a broker.
func (r *run) writeTo(ctx context.Context, addr string, s Settings) (*Result, error) {
	s.Writers = 0 // InFlight says it
	s.Seed++      // for a topic of another name
	return Run(ctx, Produce, s, Options{Addr: addr, Timeout: r.Timeout})
}

// pairs writes to both brokers in turn.
func (r *run) pairs(ctx context.Context, url string, s Settings, compare func(plain, secure *Result) float64) (Spread, error) {
	var all []float64
	for range r.Alternations {
		plain, err := r.writeTo(ctx, r.Addr, s)
		if err != nil {
			return Spread{}, err
		}
		secure, err := r.writeTo(ctx, url, s)
		if err != nil {
			return Spread{}, err
		}
		all = append(all, compare(plain, secure))
	}
	return SpreadOf(all), nil
}
