package metrics

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/tasks"
)

// gather returns the value of each series, by name followed by the label values.
func gather(t *testing.T, c prometheus.Collector) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			values[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return values
}

// fakeSource has one gauge, which counts the measurements.
type fakeSource struct {
	t       *testing.T
	sampler *Sampler
	// takes is the duration of the next measurements. If fails is set, they add nothing and return an error.
	takes atomic.Int64
	fails atomic.Bool
}

func newFakeSource(t *testing.T) *fakeSource {
	f := &fakeSource{t: t}
	desc, count := prometheus.NewDesc("count", "Measurements.", nil, nil), 0.0
	var running tasks.Group
	t.Cleanup(running.Stop)
	f.sampler = NewSampler(Source{
		Name: "s", Descs: []*prometheus.Desc{desc}, Log: slog.New(slog.DiscardHandler),
		Spawn: func(job func(context.Context)) bool { return running.Go(func() { job(t.Context()) }) },
		Measure: func(ctx context.Context, s *Sample) error {
			count++
			if tasks.Pause(ctx, time.Duration(f.takes.Load())); f.fails.Load() || ctx.Err() != nil {
				return errors.New("no quorum")
			}
			s.Add(desc, count)
			return nil
		},
	})
	return f
}

// scrape waits for the given time, and then checks the result and the duration of a scrape.
func (f *fakeSource) scrape(after time.Duration, want map[string]float64) {
	f.t.Helper()
	tasks.Pause(f.t.Context(), after)
	began := time.Now()
	if got := gather(f.t, f.sampler); !maps.Equal(got, want) {
		f.t.Errorf("got %v, want %v", got, want)
	}
	if took := time.Since(began); took > scrapeWait {
		f.t.Errorf("the scrape took %s, want at most %s", took, scrapeWait)
	}
}

const (
	completeSeries = "quire_measurement_complete s"
	ageSeries      = "quire_measurement_age_seconds s"
)

func TestSamplerOmitsValuesWhenFastSourceHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeSource(t)
		f.scrape(0, map[string]float64{"count": 1, completeSeries: 1, ageSeries: 0})
		f.scrape(0, map[string]float64{"count": 2, completeSeries: 1, ageSeries: 0})
		f.takes.Store(int64(time.Hour))
		f.scrape(0, map[string]float64{completeSeries: 0})
		f.scrape(time.Second, map[string]float64{completeSeries: 0})
		f.takes.Store(0)
		f.scrape(measureTimeout, map[string]float64{"count": 4, completeSeries: 1, ageSeries: 0})
	})
}

func TestSamplerExportsSlowSourceWithItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeSource(t)
		f.takes.Store(int64(2 * time.Second))
		f.scrape(0, map[string]float64{completeSeries: 0})
		f.scrape(4*time.Second, map[string]float64{"count": 1, completeSeries: 1, ageSeries: 4.5}) // resting
		f.scrape(10*time.Second, map[string]float64{"count": 1, completeSeries: 1, ageSeries: 15})
		f.scrape(4*time.Second, map[string]float64{"count": 2, completeSeries: 1, ageSeries: 4.5})
		f.fails.Store(true)
		f.scrape(maxSampleAge, map[string]float64{completeSeries: 0})
		f.scrape(4*time.Second, map[string]float64{completeSeries: 0, ageSeries: 5})
	})
}
