// Package backups is the broker's side of package archive, which has the formats and copies the data. A [Source] serves the
// catalog and the segments to a backup, [Manifests] keeps a recent recovery manifest in the cluster's bucket, and [Bucket] checks
// and adopts that bucket's objects.
package backups

import (
	"log/slog"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// Config holds the dependencies that the types of this package share.
type Config struct {
	Self    ident.StoreID
	Control *controlplane.Control
	Topics  *topics.Manager
	Clock   *membership.Clock
	Access  *access.Catalog
	Log     *slog.Logger
	// WallClock returns the time of this machine, which the bucket's objects are compared with.
	WallClock func() time.Time
	// Bucket and Tier are nil if the broker has no bucket.
	Bucket objstore.Bucket
	Tier   *tier.Tier
}

// bucketRecord returns the local catalog's record of the bucket.
func (c *Config) bucketRecord() (record catalog.Bucket) {
	c.Control.ViewRoot(func(s *catalog.State) { record = s.Bucket() })
	return record
}
