package backup

import (
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Source is the cluster to back up. client.Client implements it.
type Source interface {
	BackupCatalog(ctx context.Context, topic, after string) (client.BackupCatalog, error)
	BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error)
	BackupAccess(ctx context.Context, after string) (page []byte, next string, err error)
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
}

// reservedBytes is the disk space that a backup or restore leaves free.
const reservedBytes = 64 << 20

// ledgers lists the internal topics that hold the state of groups and queues, the scheduled records and the
// dead letters. They are copied in this order and before the other topics. A record that moves out of one of
// them during the backup is therefore found in a topic that is copied later.
var ledgers = append(statestore.StateTopics(), "_quire.delayed", "_quire.dead")

// Created is the result of Create.
type Created struct {
	Summary
	// Copied is the number of bytes read from the cluster. The rest was already stored.
	Copied uint64
	// Removed is the number of old backups that were pruned.
	Removed int
}

// Create takes a backup, copying only the data that the directory does not have yet.
func (d *Dir) Create(ctx context.Context, from Source, cfg Config) (Created, error) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if _, err := d.fs.Stat(d.at("STORE")); err == nil {
		return Created{}, status.New(status.InvalidArgument,
			"%s is a broker's data directory: choose a separate directory for backups", d.path)
	}
	for _, part := range []string{manifestDir, segmentDir} {
		if err := makeDir(d.fs, d.at(part)); err != nil {
			return Created{}, wrapOSError("create "+d.at(part), err)
		}
	}
	lock, err := d.fs.Lock(d.at(lockFile))
	if err != nil {
		return Created{}, status.New(status.DataLocked, "another backup is being written to %s: %w", d.path, err)
	}
	defer lock.Close()
	c := &backupJob{
		Dir: d, from: from, cfg: cfg, began: cfg.Clock(),
		have: map[ident.SegmentID]catalog.Seal{}, ends: map[ident.SegmentID]catalog.Seal{}, lost: map[ident.SegmentID]Lost{},
	}
	c.pace.begin(cfg.Rate)
	done, err := c.run(ctx)
	return done, wrapOSError("back up to "+d.path, err)
}

// backupJob holds the state of one call to Create.
type backupJob struct {
	*Dir
	from  Source
	cfg   Config
	began time.Time
	pace  pacer

	// have records how much of each segment is known to be durably stored, according to the last backup's
	// manifest or because this job copied it.
	have   map[ident.SegmentID]catalog.Seal
	topics []*catalog.Topic
	// ends holds, for each segment that is still open, the end offset and checksum of the part that was copied.
	ends map[ident.SegmentID]catalog.Seal
	// lost holds the segments whose tail no broker has.
	lost   map[ident.SegmentID]Lost
	copied uint64
	done   uint64 // bytes stored so far; the next field is the expected total
	all    uint64
}

func (c *backupJob) run(ctx context.Context) (Created, error) {
	state, store, err := c.catalog(ctx, "", "")
	if err != nil {
		return Created{}, err
	}
	if c.cfg.Without, err = resolveWithout(state, c.cfg.Without); err != nil {
		return Created{}, err
	}
	if err := c.checkSameCluster(state, store); err != nil {
		return Created{}, err
	}
	if err := c.prepare(state); err != nil {
		return Created{}, err
	}
	if c.cfg.Reread {
		clear(c.have)
	}
	// The first pass copies the bulk of the data and may take hours. The second pass copies only the changes
	// since, and defines the backup's contents.
	if err := c.copyTopics(ctx, state, c.cfg.Without); err != nil {
		return Created{}, err
	}
	c.began, c.cfg.Progress, c.topics = c.cfg.Clock(), nil, nil
	for _, name := range ledgers {
		if state, _, err = c.catalog(ctx, name, ""); err != nil {
			return Created{}, err
		}
		if err := c.copyTopics(ctx, state, nil); err != nil {
			return Created{}, err
		}
	}
	// Fetch the catalog after copying the state of groups and queues, so that no stored cursor is ahead of its
	// topic.
	if state, _, err = c.catalog(ctx, "", ""); err != nil {
		return Created{}, err
	}
	if err := c.copyTopics(ctx, state, slices.Concat(ledgers, c.cfg.Without)); err != nil {
		return Created{}, err
	}
	return c.finish(ctx)
}

// catalog fetches the catalog of one topic, or of all topics if topic is empty. It also returns the ID of the
// responding broker's store.
func (c *backupJob) catalog(ctx context.Context, topic, after string) (*catalog.State, []byte, error) {
	var topics []*catalog.Topic
	for {
		answer, err := c.from.BackupCatalog(ctx, topic, after)
		if err != nil {
			return nil, nil, err
		}
		state, err := loadState(answer.Chunks)
		if err != nil {
			return nil, nil, err
		}
		topics = slices.AppendSeq(topics, state.After(catalog.Name{}))
		if after = answer.More; after == "" {
			return state.Excerpt(topics), answer.Store, nil
		}
	}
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

// prepare computes the total size for progress reports, and fails if the missing segments do not fit on the
// disk. Open segments are not counted, because their size is unknown.
func (c *backupJob) prepare(state *catalog.State) error {
	var missing uint64
	for g := range allSegments(state) {
		if slices.Contains(c.cfg.Without, g.topic.Name.Short()) {
			continue
		}
		there, err := c.has(g.ID, g.End)
		if err != nil {
			return err
		}
		if c.all += g.Bytes; !there {
			missing += g.Bytes
		}
	}
	return checkFreeSpace(c.fs, c.path, missing)
}

// finish writes the manifest and prunes old backups.
func (c *backupJob) finish(ctx context.Context) (Created, error) {
	base, store, err := c.catalog(ctx, ledgers[0], "")
	if err != nil {
		return Created{}, err
	}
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
	a := Summary{Began: c.began.UTC(), Ended: c.cfg.Clock().UTC(), Stores: storesOf(state, store), Without: c.cfg.Without}
	if id := state.Cluster(); !id.IsZero() {
		a.Cluster = id.String()
	}
	for t := range state.After(catalog.Name{}) {
		a.count(t, c.lost)
	}
	// Export the access configuration after copying the topics, so that it includes the tenant of every copied
	// topic.
	if a.Access, err = exportAccess(ctx, c.from); err != nil {
		return Created{}, err
	}
	if a.Name, err = c.name(); err != nil {
		return Created{}, err
	}
	if err := c.syncNames(segmentDir); err != nil {
		return Created{}, err
	}
	if err := c.save(&a, state); err != nil {
		return Created{}, err
	}
	removed, err := c.prune()
	if err != nil {
		err = fmt.Errorf("backup %s is complete, but removing old backups failed: %w", a.Name, err)
	}
	return Created{Summary: a, Copied: c.copied, Removed: removed}, err
}

// name returns the new backup's name, which is its start time. If the clock has gone backward, the name is
// adjusted to sort after all existing backups.
func (c *backupJob) name() (string, error) {
	names, err := c.names()
	if err != nil {
		return "", err
	}
	name := c.began.UTC().Format(nameLayout)
	if n := len(names); n > 0 && name <= names[n-1] {
		last, err := time.Parse(nameLayout, names[n-1])
		if err != nil {
			return "", status.New(status.InvalidArgument, "%s does not have a valid backup name: move it out of the directory", c.at(manifestDir, names[n-1]+manifestSuffix))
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

// checkSameCluster fails if the directory holds backups of another cluster, which pruning would delete. A
// single-node broker that has since grown into a cluster counts as the same. It also notes, from the latest
// manifest, which segments are already stored.
func (c *backupJob) checkSameCluster(state *catalog.State, store []byte) error {
	names, err := c.names()
	if err != nil || len(names) == 0 {
		return err
	}
	last, before, err := c.load(names[len(names)-1])
	if err != nil {
		return fmt.Errorf("%w; move that file elsewhere, and run the command again", err)
	}
	for g := range allSegments(before) {
		if _, lost := last.stored(g.SealedSegment); lost == 0 {
			c.have[g.ID] = g.Seal
		}
	}
	id := state.Cluster()
	same := !id.IsZero() && last.Cluster == id.String()
	if id.IsZero() || last.Cluster == "" {
		same = slices.ContainsFunc(storesOf(state, store), func(s string) bool { return slices.Contains(last.Stores, s) })
	}
	if !same {
		return status.New(status.InvalidArgument, "%s has backups of another cluster: choose another directory for this one", c.path)
	}
	return nil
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
