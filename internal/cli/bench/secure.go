package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// SecureTimes reports the cost of TLS and authentication, from paired runs.
type SecureTimes struct {
	// Batches is the batched write rate with TLS relative to the rate without. LoneRecord is the p50 latency
	// that TLS adds to a single unsynced write.
	Batches    Spread `json:"batches_to_plain"`
	LoneRecord Spread `json:"lone_record_added_us"`
	// Refusals is the writers' p99 latency while the broker is rejecting a flood of logins, divided by their
	// p99 without the flood. LeastRefusals is the same ratio when a minimal server on this machine rejects the
	// logins instead.
	Refusals      float64 `json:"p99_beside_refusals"`
	LeastRefusals float64 `json:"p99_beside_least_refusals"`
	// Refused is the rate of logins that the broker rejected.
	Refused float64 `json:"refused_per_second"`
}

// secure compares a second broker, with TLS and authentication, against the run's plaintext broker.
func (r *run) secure(ctx context.Context) (err error) {
	data := filepath.Join(r.home, "secure")
	b, err := r.launchOn(ctx, data, "--secure")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Stop(stopTimeout)) }()
	file, err := os.ReadFile(filepath.Join(data, "admin-url"))
	if err != nil {
		return err
	}
	url, times := strings.TrimSpace(string(file)), &SecureTimes{}
	if err := r.refusals(ctx, b, url, times); err != nil {
		return err
	}
	r.progressf("writing one record at a time, with and without TLS")
	lone := r.Settings
	lone.Batched, lone.InFlight, lone.Fsync = false, 1, "never"
	if times.LoneRecord, err = r.pairs(ctx, url, lone, func(plain, secure *Result) float64 { return secure.P50 - plain.P50 }); err != nil {
		return err
	}
	r.progressf("writing batches, with and without TLS")
	times.Batches, err = r.pairs(ctx, url, r.Settings, func(plain, secure *Result) float64 {
		r.count(secure.Operations, time.Duration(secure.Seconds*float64(time.Second)))
		r.result.Latency, r.result.Quantiles = "per batched record over TLS, in the last round", secure.Quantiles
		return secure.PerSecond / plain.PerSecond
	})
	r.result.SecureTimes, r.result.Verified = times, err == nil && r.Verify
	return err
}

// writeTo runs the produce workload against the broker at addr.
func (r *run) writeTo(ctx context.Context, addr string, s Settings) (*Result, error) {
	s.Writers = 0 // the produce workload takes its concurrency from InFlight instead
	s.Seed++      // gives the topic a different name
	return Run(ctx, Produce, s, Options{Addr: addr, Timeout: r.Timeout})
}

// pairs alternates runs against the plaintext and the secure broker. It calls compare on each pair of results
// and summarizes the values.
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
