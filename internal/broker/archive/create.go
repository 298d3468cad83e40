package archive

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Source is the cluster to back up.
type Source interface {
	// Catalog returns a current excerpt of the catalog with one topic, or with all topics if topic is empty. The caller
	// may modify it. Catalog also returns the ID of the responding broker's store.
	Catalog(ctx context.Context, topic string) (state *catalog.State, store []byte, err error)
	// Cut takes a consistent cut.
	Cut(ctx context.Context) (*cut.Cut, error)
	// Records returns the first batches of a span.
	Records(ctx context.Context, q Span) (logreader.RawChunk, error)
	// Access returns the access configuration, or nil if the broker cannot export it.
	Access(ctx context.Context) (*acl.Export, error)
}

// Config holds the options of Create.
type Config struct {
	// Rate limits reads from the cluster, in bytes per second. 0 means unlimited.
	Rate int64
	// Keep is the number of backups to retain. 0 keeps all.
	Keep int
	// Without lists topics to omit, for example because their nodes are unreachable. Each entry must be the
	// short or the full name of an existing topic.
	Without []string
	// Reread verifies the segment files that are already stored, and copies damaged ones again.
	Reread bool
	// Clock returns the current time. Default time.Now.
	Clock func() time.Time
	// Progress, if not nil, is called with the bytes stored so far and the total.
	Progress func(done, all uint64)

	// recovery makes Create write a recovery manifest; see Recovery.Write. held, if not nil, is used instead of
	// acquiring the bucket's lock.
	recovery bool
	held     lock
	// purge makes a complete recovery manifest replace all others.
	purge bool
	// after and beforeFinal are Recovery.After and Recovery.BeforeFinal.
	after       string
	beforeFinal func(context.Context, string) error
}

// reservedBytes is the disk space that a backup or restore leaves free.
const reservedBytes = 64 << 20

// Created is the result of Create.
type Created struct {
	Summary
	// Copied is the number of bytes read from the cluster. The rest was already stored.
	Copied uint64
	// Removed is the number of old backups that were pruned.
	Removed int
	// Purged is set if the backup is complete, and pruning has left nothing of the earlier ones that it does not need.
	Purged bool
}

// Create takes a backup, copying only the data that the repository does not have yet.
func (d *Repository) Create(ctx context.Context, from Source, cfg Config) (Created, error) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	c := &backupJob{
		Repository: d, from: from, cfg: cfg, began: cfg.Clock(),
		have: map[ident.SegmentID]catalog.Seal{}, ends: map[ident.SegmentID]catalog.Seal{}, lost: map[ident.SegmentID]Lost{},
	}
	var err error
	if c.to, err = d.files.beginBackup(ctx, c); errors.As(err, new(lockedError)) {
		return Created{}, status.New(status.DataLocked, "another backup is being written to %v: %w", d, err)
	}
	if err != nil {
		return Created{}, WrapOSError("back up to "+d.String(), err)
	}
	defer c.to.Close()
	c.pace = pacer.New(cfg.Rate, time.Second)
	done, err := c.run(ctx)
	return done, WrapOSError("back up to "+d.String(), err)
}

// backupJob holds the state of one call to Create.
type backupJob struct {
	*Repository
	from  Source
	to    destination
	cfg   Config
	began time.Time
	pace  *pacer.Pacer

	// have records how much of each segment is known to be durably stored, according to the last backup's
	// manifest or because this job copied it.
	have map[ident.SegmentID]catalog.Seal
	// backedUp holds the ends of the segments in the last backup, which the cluster's must not be short of.
	backedUp map[ident.SegmentID]ident.Offset
	topics   []*catalog.Topic
	stale    []Stale
	// cutEnds holds the ends of the open segments in the cut that is being copied.
	cutEnds map[ident.SegmentID]ident.Offset
	// ends holds, for each segment that is still open, the end offset and checksum of the part that was copied.
	ends map[ident.SegmentID]catalog.Seal
	// lost holds the segments whose tail no broker has.
	lost   map[ident.SegmentID]Lost
	copied uint64
	done   uint64 // bytes stored so far; the next field is the expected total
	all    uint64
	// alone is set once pruning has left only one backup.
	alone bool
	// final is set if all of a final cut was copied.
	final bool
}

func (c *backupJob) run(ctx context.Context) (Created, error) {
	state, store, err := c.from.Catalog(ctx, "")
	if err != nil {
		return Created{}, err
	}
	if c.cfg.Without, err = resolveWithout(state, c.cfg.Without); err != nil {
		return Created{}, err
	}
	if err := c.checkSameCluster(ctx, state, store); err != nil {
		return Created{}, err
	}
	for g := range c.segmentsToCopy(state) {
		c.all += g.Bytes
	}
	if err := c.to.prepare(ctx, state); err != nil {
		return Created{}, err
	}
	base, err := c.copyCut(ctx)
	if err != nil {
		return Created{}, err
	}
	return c.finish(ctx, base, Summary{Cut: true, Final: c.final, Stale: c.stale, Stores: storesOf(base, store)})
}

// resolveWithout returns the short names of the topics to leave out. A name that matches nothing is an error, because
// the topic that was meant would be copied.
func resolveWithout(state *catalog.State, names []string) (short []string, err error) {
	for _, text := range names {
		name, err := catalog.ParseInternalName(text)
		if err != nil {
			return nil, fmt.Errorf("--without: %w", err)
		}
		if name.IsInternal() {
			return nil, status.New(status.InvalidArgument, "%s is an internal topic and cannot be excluded", text)
		}
		if _, ok := state.Lookup(name); !ok {
			return nil, status.New(status.TopicNotFound, "--without: topic %q not found, so no backup was taken", text)
		}
		if !slices.Contains(short, name.Short()) {
			short = append(short, name.Short())
		}
	}
	return short, nil
}

// segmentsToCopy iterates over the sealed segments that the backup must contain.
func (c *backupJob) segmentsToCopy(state *catalog.State) iter.Seq[segmentRef] {
	return func(yield func(segmentRef) bool) {
		for g := range allSegments(state) {
			if !slices.Contains(c.cfg.Without, g.topic.Name.Short()) && !c.refersTo(g.SealedSegment) && !yield(g) {
				return
			}
		}
	}
}

// finish completes the summary, writes the manifest and prunes old backups. The manifest's catalog is base with the topics
// that were copied.
func (c *backupJob) finish(ctx context.Context, base *catalog.State, a Summary) (_ Created, err error) {
	state := base.Excerpt(c.topics)
	for _, t := range c.topics {
		for _, r := range t.Ranges {
			if _, there := state.Topic(t.ID); !there || r.Open == nil {
				continue
			}
			if err := state.End(t.ID, r.ID, c.ends[r.Open.ID]); err != nil {
				return Created{}, err
			}
		}
	}
	if err := state.Check(); err != nil {
		return Created{}, err
	}
	a.Began, a.Ended, a.Without = c.began.UTC(), c.cfg.Clock().UTC(), c.cfg.Without
	if id := state.Cluster(); !id.IsZero() {
		a.Cluster = id.String()
	}
	for t := range state.After(catalog.Name{}) {
		a.count(t, c.lost)
	}
	// Export the access configuration after copying the topics, so that it includes the tenant of every copied
	// topic.
	if a.Access, err = c.from.Access(ctx); err != nil {
		return Created{}, err
	}
	if a.Name, err = c.name(ctx); err != nil {
		return Created{}, err
	}
	if c.cfg.recovery {
		a.Bucket = state.Bucket().Location
	}
	if err := c.to.flush(&a, state); err != nil {
		return Created{}, err
	}
	if err := c.to.check(ctx); err != nil {
		return Created{}, err
	}
	if a.Final && c.cfg.beforeFinal != nil {
		if err := c.cfg.beforeFinal(ctx, a.Name); err != nil {
			return Created{}, err
		}
	}
	if err := c.save(ctx, &a, state); err != nil {
		return Created{}, err
	}
	if c.cfg.purge && !a.Partial() {
		c.cfg.Keep = 1
	}
	removed, err := c.prune(ctx)
	if err != nil {
		err = fmt.Errorf("backup %s is complete, but removing old backups failed: %w", a.Name, err)
	}
	return Created{Summary: a, Copied: c.copied, Removed: removed, Purged: c.alone && !a.Partial()}, err
}

// name returns the new backup's name, which is its start time. If the clock has gone backward, the name is
// adjusted to sort after all existing backups.
func (c *backupJob) name(ctx context.Context) (string, error) {
	names, err := c.names(ctx)
	if err != nil {
		return "", err
	}
	names = append(names, c.cfg.after)
	slices.Sort(names)
	name := c.began.UTC().Format(nameLayout)
	if n := len(names); name <= names[n-1] {
		last, err := time.Parse(nameLayout, names[n-1])
		if err != nil {
			return "", status.New(status.InvalidArgument, "%s does not have a valid backup name: move it out of the directory", c.files.locate(manifestDir, names[n-1]+manifestSuffix))
		}
		name = last.Add(time.Second).Format(nameLayout)
	}
	return name, nil
}

func (a *Summary) count(t *catalog.Topic, lost map[ident.SegmentID]Lost) {
	if !t.Name.IsInternal() {
		a.Topics++
	}
	for _, r := range t.Ranges {
		for _, g := range r.Segments {
			a.Segments++
			a.Records += g.Users
			a.Bytes += g.Bytes
			if l, ok := lost[g.ID]; ok {
				a.Lost = append(a.Lost, l)
			}
		}
	}
}

// storesOf returns the IDs of the data directories of all nodes in the catalog, plus the one given ID.
func storesOf(s *catalog.State, self []byte) []string {
	list := []string{hex.EncodeToString(self)}
	for _, n := range s.Nodes() {
		if id := n.Store.String(); !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// checkSameCluster fails if the repository holds backups of another cluster, or of data that this one has lost, which pruning
// would delete. A single-node broker that has since grown into a cluster counts as the same. It also notes, from the
// latest manifest, which segments are already stored.
func (c *backupJob) checkSameCluster(ctx context.Context, state *catalog.State, store []byte) error {
	if c.cfg.recovery { // the location is named for the cluster
		return nil
	}
	names, err := c.names(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	last, before, err := c.load(ctx, names[len(names)-1])
	if IsBucketError(err) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w; move that file elsewhere, and run the command again", err)
	}
	for g := range allSegments(before) {
		if last.stored(g.SealedSegment).lost == 0 {
			c.have[g.ID] = g.Seal
		}
	}
	id := state.Cluster()
	same := !id.IsZero() && last.Cluster == id.String()
	if id.IsZero() || last.Cluster == "" {
		same = slices.ContainsFunc(storesOf(state, store), func(s string) bool { return slices.Contains(last.Stores, s) })
	}
	if !same {
		return status.New(status.InvalidArgument, "%s has backups of another cluster: choose another directory or prefix for this one", c.Repository)
	}
	return c.checkNothingLost(before, state)
}

// segmentRef is a sealed segment with its topic and range.
type segmentRef struct {
	*catalog.SealedSegment
	topic *catalog.Topic
	in    *catalog.Range
}

// allSegments iterates over the sealed segments of a catalog, range by range and oldest first.
func allSegments(s *catalog.State) iter.Seq[segmentRef] {
	return func(yield func(segmentRef) bool) {
		for t := range s.After(catalog.Name{}) {
			for _, r := range t.Ranges {
				for i := range r.Segments {
					if !yield(segmentRef{&r.Segments[i], t, r}) {
						return
					}
				}
			}
		}
	}
}
