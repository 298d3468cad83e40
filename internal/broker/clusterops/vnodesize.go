package clusterops

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
)

const (
	// measureEveryTicks is the number of maintenance intervals between two measurements of the sizes of the
	// vnodes (catalog shards). A measurement visits every range of the vnodes that have changed.
	measureEveryTicks = 30
	// sizeWarningInterval is how often the log repeats that a vnode is too large.
	sizeWarningInterval = 10 * time.Minute
)

// vnodeSizes is the result of the last measurement of all vnodes.
type vnodeSizes struct {
	largestBytes atomic.Int64
	warnings     atomic.Pointer[[]string]

	// Only Vnodes.Run uses the following fields. measured holds the size of each vnode as of the catalog's version.
	measured []planner.VnodeSize
	version  controlplane.Version
	// logged is when the warnings were last logged.
	logged time.Time
}

func (s *vnodeSizes) register(registry prometheus.Registerer, limit int64) {
	registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_vnode_snapshot_bytes", Help: "Estimated snapshot size of the largest catalog vnode, in bytes.",
		}, func() float64 { return float64(s.largestBytes.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_vnode_snapshot_limit_bytes",
			Help: "Maximum size of a vnode snapshot that a new or lagging node can receive, in bytes.",
		}, func() float64 { return float64(limit) }),
	)
}

// Warnings describes the vnodes that were too large when they were last measured.
func (vs *Vnodes) Warnings() []string {
	if list := vs.sizes.warnings.Load(); list != nil {
		return *list
	}
	return nil
}

// update measures the vnodes that have changed since the last call.
func (s *vnodeSizes) update(control *controlplane.Control) {
	changes := control.ChangesSince(s.version)
	s.version = changes.Version
	outdated := map[int][]*catalog.Topic{}
	control.View(func(c *catalog.Catalog) { // topics are immutable, so they are measured after unlocking
		all := changes.All || len(changes.Deleted) > 0 || len(c.Vnodes()) != len(s.measured)
		var changed [catalog.MaxVnodes]bool
		for _, t := range changes.Topics {
			changed[c.Of(t.Name).Vnode()] = true
		}
		if all {
			s.measured = make([]planner.VnodeSize, len(c.Vnodes()))
		}
		for i, v := range c.Vnodes() {
			if all || changed[v.Vnode()] {
				s.measured[i].Vnode, outdated[i] = v.Vnode(), slices.Collect(v.After(catalog.Name{}))
			}
		}
	})
	for i, topics := range outdated {
		s.measured[i] = planner.MeasureVnode(s.measured[i].Vnode, topics)
	}
}

// measureVnodes measures the size of each vnode (catalog shard) and updates the size metric and warnings. It
// returns the new vnodes that would split those that have grown too large.
func (vs *Vnodes) measureVnodes() (add []catalog.Vnode) {
	vs.sizes.update(vs.cfg.Control)
	var largest int64
	var warnings []string
	vs.cfg.Control.View(func(c *catalog.Catalog) {
		current := len(c.Vnodes()) == len(vs.sizes.measured) // false if a vnode was split during the measurement
		for _, size := range vs.sizes.measured {
			largest = max(largest, size.Bytes)
			if warning := size.Warning(c.Table(), vs.limits.SnapshotBytes); warning != "" {
				warnings = append(warnings, warning)
			}
			child, ok := c.Table().Child(size.Vnode)
			if ok && current && c.Due(size.Vnode) == nil && size.ShouldSplit(vs.limits.SnapshotBytes) {
				add = append(add, child)
			}
		}
	})
	vs.sizes.largestBytes.Store(largest)
	vs.sizes.warnings.Store(&warnings)
	if len(warnings) > 0 && time.Since(vs.sizes.logged) >= sizeWarningInterval {
		vs.sizes.logged = time.Now()
		for _, warning := range warnings {
			vs.cfg.Log.Warn(warning)
		}
	}
	return add
}
