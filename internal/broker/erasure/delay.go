package erasure

import (
	"cmp"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// The steps that can fall behind.
const (
	sweeping = iota
	compacting
	wiping
	erasingKeys
	stepCount
)

// delays holds, for each step, why it is in danger of missing the deadline, or "".
type delays struct {
	// rewriting is Config.Stuck.
	rewriting func() string

	mu      sync.Mutex
	reasons [stepCount]string
	// failures counts each step's consecutive failures.
	failures [stepCount]int
}

// toleratedFailures is the number of consecutive failures of a sweep or wipe that is not reported. They take an hour.
const toleratedFailures = 12

func (d *delays) set(step int, reason string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reasons[step] = reason
}

// attempted records the result of a sweep or a wipe.
func (d *delays) attempted(step int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.failures[step], d.reasons[step] = 0, ""
	} else if d.failures[step]++; d.failures[step] > toleratedFailures {
		d.reasons[step] = err.Error()
	}
}

// reason returns the first of the reasons, or "".
func (d *delays) reason() string {
	if d.rewriting != nil {
		if reason := d.rewriting(); reason != "" {
			return reason
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.reasons[:]...)
}

func (d *delays) gauge() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_erasure_delayed",
		Help: "1 while this broker may miss the deadline for erasing deleted data from its disk, and otherwise 0.",
	}, func() float64 {
		if d.reason() == "" {
			return 0
		}
		return 1
	})
}
