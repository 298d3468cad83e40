// Package tier moves the sealed segments of tiered topics to a bucket, reads them back for package logreader, and
// deletes the objects that the catalog has retired. Package tiering makes the decisions.
//
// Nothing here is on the path of an append or a failover. If the bucket fails, segments stay on the nodes, and
// reads of released segments return unavailable with the cause.
package tier

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// DefaultGrace is how long a retired object is kept by default.
const DefaultGrace = 24 * time.Hour

// Config configures a Tier. All fields are required.
type Config struct {
	Bucket objstore.Bucket
	// Grace is how long an object is kept after the catalog has retired it.
	Grace time.Duration
	// CacheBytes limits the memory for reading objects, and Uploads the number of concurrent uploads.
	CacheBytes int64
	Uploads    int
	// Interval is how often the scheduler checks for segments to upload or release. The heartbeat period and the retry
	// pauses are multiples of it.
	Interval time.Duration

	Self    ident.StoreID
	Members Members
	// Context is canceled when the broker closes, and Go starts a goroutine that the broker then waits for.
	Context context.Context
	Go      func(func()) bool
	Clock   *membership.Clock
	// Pacer returns a function that pauses a background copy while producers use the disk.
	Pacer    func() func(context.Context)
	Log      *slog.Logger
	Registry prometheus.Registerer
}

// Members is the part of membership.Members that a Tier needs.
type Members interface {
	Alive(store ident.StoreID) bool
	// Generation changes whenever the set of live nodes changes.
	Generation() uint64
	// AfterCatchUp returns a function that calls job once the catalog is current.
	AfterCatchUp(ctx context.Context, job func()) func()
}

// Topics is the part of topics.Manager that a Tier needs.
type Topics interface {
	Propose(context.Context, catalog.Command) (catalog.Result, error)
	// Stream returns the log of a topic, or nil if the topic is not served on this node.
	Stream(ident.TopicID) *logreader.Log
	// SegmentWritten implements tiering.Env.Written.
	SegmentWritten(ident.TopicID, *catalog.SealedSegment) ident.Timestamp
}

// Tier uploads, reads and deletes the objects in a broker's bucket. It is safe for concurrent use.
type Tier struct {
	cfg      Config
	control  *controlplane.Control
	logs     Topics
	bucket   *observedBucket
	identity identity
	purge    purge

	cache       *cache
	users       memo[uint64]
	nextRecords memo[logreader.TimedOffset]

	mu sync.Mutex
	// topics holds the topics that are tiered or have objects. Only the scheduler modifies it.
	topics map[ident.TopicID]*topic
	// heirs holds the keys of other clusters' heir markers that postponed deletions in the last sweep.
	heirs []string
	// uploads holds the objects that this node is writing.
	uploads map[catalog.ObjectID]bool
}

// New returns a Tier. Call Start before any other method.
func New(cfg Config) *Tier {
	t := &Tier{cfg: cfg, bucket: observe(cfg.Bucket), topics: map[ident.TopicID]*topic{}, uploads: map[catalog.ObjectID]bool{}}
	t.cache = newCache(cfg.Context, t.bucket, cfg.CacheBytes, cfg.Go)
	return t
}

// Start starts the background work, which ends when the broker closes.
func (t *Tier) Start(control *controlplane.Control, topics Topics) {
	t.control, t.logs = control, topics
	t.registerMetrics()
	ctx := t.cfg.Context
	t.cfg.Go(t.cfg.Members.AfterCatchUp(ctx, func() { newScheduler(t).run(ctx) }))
	t.cfg.Go(t.cfg.Members.AfterCatchUp(ctx, func() { (&sweeper{Tier: t, markers: map[ident.Incarnation]string{}}).run(ctx) }))
}

// CacheBytes returns the memory that reads from the bucket use.
func (t *Tier) CacheBytes() int64 { return t.cache.size() }

// Health describes one node's view of the bucket.
type Health struct {
	Location string
	// Failure is the error of a bucket operation that is currently failing, or an error that reports that the bucket
	// lacks the cluster's heartbeat object. It is nil if the bucket is healthy.
	Failure error
	// Heirs holds the keys of the marker objects with which restored clusters keep this node from deleting objects.
	Heirs []string
}

// Health returns this node's view of the bucket, without sending a request.
func (t *Tier) Health() Health {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Health{Location: t.cfg.Bucket.String(), Failure: cmp.Or(t.bucket.failure(), t.identity.failure()), Heirs: t.heirs}
}

// record returns the catalog's record of the bucket.
func (t *Tier) record() (b catalog.Bucket) {
	t.control.ViewRoot(func(s *catalog.State) { b = s.Bucket() })
	return b
}

func (t *Tier) env() *tiering.Env {
	e := &tiering.Env{Self: t.cfg.Self, Alive: t.cfg.Members.Alive, Location: t.cfg.Bucket.String(), Bucket: t.record()}
	e.Now, e.ClockOK = t.cfg.Clock.Check()
	e.Written = t.logs.SegmentWritten
	return e
}

// lookup returns a topic's entry in the local catalog, or nil.
func (t *Tier) lookup(id ident.TopicID) (info *catalog.Topic) {
	t.control.View(func(c *catalog.Catalog) { info, _ = c.Topic(id) })
	return info
}

func (t *Tier) propose(ctx context.Context, cmd catalog.Command) error {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	_, err := t.logs.Propose(ctx, cmd)
	return err
}

// catalogTimeout limits each wait for the control plane.
const catalogTimeout = 10 * time.Second
