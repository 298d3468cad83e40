package metrics

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// scrapeWait is how long a scrape waits for a measurement.
	scrapeWait = 500 * time.Millisecond
	// slowMeasurement is how long measuring a set of gauges must take for the result to be kept for later
	// scrapes. It is well below a scrape's timeout (scrapeWait), so that a measurement that takes about as long
	// as that timeout does not leave gaps in the metrics.
	slowMeasurement = 100 * time.Millisecond
	// measureTimeout limits one measurement.
	measureTimeout = 20 * time.Second
	// maxSampleAge is how long the result of a slow measurement may be reused by later scrapes. It exceeds
	// Prometheus's default scrape interval.
	maxSampleAge = 90 * time.Second
	// After a slow measurement succeeds, the next one is delayed to limit the cost. The delay is restFactor
	// times the measurement's duration, and at most maxRest.
	restFactor = 5
	maxRest    = 30 * time.Second
)

// Source is a set of gauges whose measurement may block or be expensive.
type Source struct {
	// Name is the value of the label "source" in the metrics that describe the measurement.
	Name  string
	Descs []*prometheus.Desc
	// Measure adds the current values to the sample. After an error, the values that it did add must be valid.
	Measure func(context.Context, *Sample) error
	// Spawn runs f in a goroutine and cancels its context when the broker closes. It returns false if the broker is
	// already closed.
	Spawn func(f func(context.Context)) bool
	Log   *slog.Logger
}

// Sample is the result of one measurement.
type Sample struct {
	mu     sync.Mutex
	gauges []prometheus.Metric

	began    time.Time
	took     time.Duration
	complete bool
}

// Add adds the value of a gauge. It is safe for concurrent use.
func (s *Sample) Add(desc *prometheus.Desc, value float64, labels ...string) {
	m, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(desc, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gauges = append(s.gauges, m)
}

// Sampler is a collector that keeps a Source from delaying a scrape. Nothing is measured unless the broker is scraped.
//
// A scrape starts a measurement, or joins the running one, and waits for at most scrapeWait. If a source that used to
// be fast misses that deadline, something has just failed and its previous values are probably wrong, so they are
// omitted. A source that is always slow, because it is large, would then never be exported. Its previous result is
// exported instead, together with its age.
type Sampler struct {
	source        Source
	complete, age *prometheus.Desc

	mu   sync.Mutex
	last *Sample
	// running is closed when the current measurement ends. It is nil if there is none.
	running chan struct{}
}

// NewSampler returns the collector of a source.
func NewSampler(source Source) *Sampler {
	labels := prometheus.Labels{"source": source.Name}
	return &Sampler{
		source: source,
		complete: prometheus.NewDesc("quire_measurement_complete",
			"1 if all gauges of the source (ranges, readers, tenants or kafka_transactions) were measured, 0 if some are omitted.", nil, labels),
		age: prometheus.NewDesc("quire_measurement_age_seconds",
			"Time since the exported gauges of the source were measured, in seconds.", nil, labels),
	}
}

// Describe implements prometheus.Collector.
func (s *Sampler) Describe(ch chan<- *prometheus.Desc) {
	ch <- s.complete
	ch <- s.age
	for _, d := range s.source.Descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Sampler) Collect(ch chan<- prometheus.Metric) {
	sample := s.current()
	ch <- prometheus.MustNewConstMetric(s.complete, prometheus.GaugeValue, Bool(sample != nil && sample.complete))
	if sample == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(s.age, prometheus.GaugeValue, time.Since(sample.began).Seconds())
	for _, m := range sample.gauges {
		ch <- m
	}
}

// current returns the sample to export, or nil if there is none.
func (s *Sampler) current() *Sample {
	fresh := false
	if done := s.start(); done != nil {
		timer := time.NewTimer(scrapeWait)
		defer timer.Stop()
		select {
		case <-done:
			fresh = true
		case <-timer.C:
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.last; l != nil && (fresh || l.took >= slowMeasurement && time.Since(l.began) < maxSampleAge) {
		return l
	}
	return nil
}

// start starts a measurement if one is due, and returns the channel of the running measurement, if any.
func (s *Sampler) start() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.last
	resting := l != nil && l.complete && l.took >= scrapeWait && time.Since(l.began) < min(restFactor*l.took, maxRest)
	if s.running == nil && !resting && s.source.Spawn(s.measure) {
		s.running = make(chan struct{})
	}
	return s.running
}

func (s *Sampler) measure(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	sample := &Sample{began: time.Now()}
	err := s.source.Measure(ctx, sample)
	if err != nil {
		s.source.Log.Debug("failed to measure some metrics", "source", s.source.Name, "err", err)
	}
	sample.took, sample.complete = time.Since(sample.began), err == nil
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.running)
	s.last, s.running = sample, nil
}

// Bool returns the value of a gauge that is 1 or 0.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
