package node

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

const (
	// measureEveryTicks is the number of maintenance intervals between two measurements of the sizes of the
	// vnodes (catalog shards). A measurement visits every range.
	measureEveryTicks = 30
	// sizeWarningInterval is how often the log repeats that a vnode is too large.
	sizeWarningInterval = 10 * time.Minute
)

// vnodeSizes is the result of the last measurement of all vnodes.
type vnodeSizes struct {
	largestBytes atomic.Int64
	warnings     atomic.Pointer[[]string]
	// logged is when the warnings were last logged. Only maintainVnodes uses it.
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

func (s *vnodeSizes) currentWarnings() []string {
	if list := s.warnings.Load(); list != nil {
		return *list
	}
	return nil
}

// measureVnodes measures the size of each vnode (catalog shard) and updates the size metric and warnings. It
// returns the new vnodes that would split those that have grown too large.
func (b *Broker) measureVnodes() (add []catalog.Vnode) {
	type shard struct {
		vnode  catalog.Vnode
		topics []*catalog.Topic
		busy   bool
	}
	var shards []shard
	var table catalog.Table
	b.control.View(func(c *catalog.Catalog) { // topics are immutable, so they are measured after unlocking
		table = c.Table()
		for _, s := range c.Vnodes() {
			shards = append(shards, shard{s.Vnode(), slices.Collect(s.After(catalog.Name{})), c.Due(s.Vnode()) != nil})
		}
	})
	var largest int64
	var warnings []string
	for _, s := range shards {
		size := planner.MeasureVnode(s.vnode, s.topics)
		largest = max(largest, size.Bytes)
		if warning := size.Warning(table, b.cfg.VnodeSnapshotBytes); warning != "" {
			warnings = append(warnings, warning)
		}
		if child, ok := table.Child(s.vnode); ok && !s.busy && size.ShouldSplit(b.cfg.VnodeSnapshotBytes) {
			add = append(add, child)
		}
	}
	b.sizes.largestBytes.Store(largest)
	b.sizes.warnings.Store(&warnings)
	if len(warnings) > 0 && time.Since(b.sizes.logged) >= sizeWarningInterval {
		b.sizes.logged = time.Now()
		for _, warning := range warnings {
			b.log.Warn(warning)
		}
	}
	return add
}
