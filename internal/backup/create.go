package backup

import (
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/status"
)

// Source is the cluster that is backed up: a client.Client.
type Source interface {
	BackupCatalog(ctx context.Context, topic, after string) (client.BackupCatalog, error)
	BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error)
	BackupAccess(ctx context.Context, after string) (page []byte, next string, err error)
}

// Config says how a backup is made.
type Config struct {
	// Rate bounds what is read of the cluster, in bytes a second; 0 does not.
	Rate int64
	// Keep is how many backups stay; 0 keeps all.
	Keep int
	// Without are topics that are left out, as when no node that has them can be reached. Each must be the short
	// or the full name of an existing topic.
	Without []string
	// Reread has the files that are there read, and those that are damaged copied again.
	Reread bool
	// Clock is the time of day. Default time.Now.
	Clock func() time.Time
	// Progress is told how many of so many bytes are there; nil tells nobody.
	Progress func(done, all uint64)
}

// spareBytes is what is left free on a disk.
const spareBytes = 64 << 20

// ledgers are the topics in which brokers remember what groups and queues have read and put off. They are
// copied first, and in this order. So a record that one of them has let go of is in what is copied after it:
// in the next ledger, or in the topic.
var ledgers = append(ledger.States(), "_quire.delayed", "_quire.dead")

// Created is what a backup came to.
type Created struct {
	About
	// Copied counts the bytes that were read of the cluster. The others were there.
	Copied uint64
	// Removed counts the old backups that went.
	Removed int
}

// Create makes a backup.
func (d *Dir) Create(ctx context.Context, from Source, cfg Config) (Created, error) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if _, err := d.fs.Stat(d.at("STORE")); err == nil {
		return Created{}, status.New(status.InvalidArgument, "%s is the data directory of a broker: a backup needs one of its own", d.path)
	}
	for _, part := range []string{manifestDir, segmentDir} {
		if err := makeDir(d.fs, d.at(part)); err != nil {
			return Created{}, told("make "+d.at(part), err)
		}
	}
	lock, err := d.fs.Lock(d.at(lockFile))
	if err != nil {
		return Created{}, status.New(status.DataLocked, "another backup is being written to %s: %w", d.path, err)
	}
	defer lock.Close()
	c := &creation{
		Dir: d, from: from, cfg: cfg, began: cfg.Clock(),
		have: map[ident.SegmentID]catalog.Seal{}, ends: map[ident.SegmentID]catalog.Seal{}, lost: map[ident.SegmentID]Lost{},
	}
	c.pace.begin(cfg.Rate)
	done, err := c.run(ctx)
	return done, told("back up to "+d.path, err)
}

// creation is a backup that is being made.
type creation struct {
	*Dir
	from  Source
	cfg   Config
	began time.Time
	pace  pace

	// have is up to where the segments are in the directory for sure: the last backup says so, or this one has
	// copied them.
	have   map[ident.SegmentID]catalog.Seal
	topics []*catalog.Topic
	// ends are how the segments end here that were open.
	ends map[ident.SegmentID]catalog.Seal
	// lost are those whose end no broker has.
	lost   map[ident.SegmentID]Lost
	copied uint64
	done   uint64 // bytes that are there, of all
	all    uint64
}

func (c *creation) run(ctx context.Context) (Created, error) {
	state, store, err := c.catalog(ctx, "", "")
	if err != nil {
		return Created{}, err
	}
	if c.cfg.Without, err = resolveWithout(state, c.cfg.Without); err != nil {
		return Created{}, err
	}
	if err := c.sameCluster(state, store); err != nil {
		return Created{}, err
	}
	if err := c.prepare(state); err != nil {
		return Created{}, err
	}
	if c.cfg.Reread {
		clear(c.have)
	}
	// Most of it is copied now, which may take hours. What has changed meanwhile follows quickly, and that is
	// what the backup shows.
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
	// The topics as they are after that: no cursor in a ledger is ahead of them.
	if state, _, err = c.catalog(ctx, "", ""); err != nil {
		return Created{}, err
	}
	if err := c.copyTopics(ctx, state, slices.Concat(ledgers, c.cfg.Without)); err != nil {
		return Created{}, err
	}
	return c.finish(ctx)
}

// catalog asks what the cluster has: one topic, or all.
func (c *creation) catalog(ctx context.Context, topic, after string) (*catalog.State, []byte, error) {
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
			return nil, status.New(status.InvalidArgument, "%s is the broker's own, and cannot be left out", text)
		}
		if _, ok := state.Lookup(name); !ok {
			return nil, status.New(status.TopicNotFound, "--without: there is no topic %q, so no backup was taken", text)
		}
		if !slices.Contains(short, name.Short()) {
			short = append(short, name.Short())
		}
	}
	return short, nil
}

// prepare sums what is to be copied, and refuses to begin if there is no room for it. Of the segments that
// are written still nobody knows yet how much that is.
func (c *creation) prepare(state *catalog.State) error {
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
	return room(c.fs, c.path, missing)
}

// finish writes the manifest, and lets go of what no backup needs.
func (c *creation) finish(ctx context.Context) (Created, error) {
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
	a := About{Began: c.began.UTC(), Ended: c.cfg.Clock().UTC(), Stores: storesOf(state, store), Without: c.cfg.Without}
	if id := state.Cluster(); !id.IsZero() {
		a.Cluster = id.String()
	}
	for t := range state.After(catalog.Name{}) {
		a.count(t, c.lost)
	}
	// Read after the topics, so that the tenant of every copied topic is included.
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
		err = fmt.Errorf("backup %s is whole, but old ones are not removed: %w", a.Name, err)
	}
	return Created{About: a, Copied: c.copied, Removed: removed}, err
}

// name is the time at which the backup began. It comes after those of all others, whatever the clock says.
func (c *creation) name() (string, error) {
	names, err := c.names()
	if err != nil {
		return "", err
	}
	name := c.began.UTC().Format(nameLayout)
	if n := len(names); n > 0 && name <= names[n-1] {
		last, err := time.Parse(nameLayout, names[n-1])
		if err != nil {
			return "", status.New(status.InvalidArgument, "%s is not named as a backup is: move it elsewhere", c.at(manifestDir, names[n-1]+manifestSuffix))
		}
		name = last.Add(time.Second).Format(nameLayout)
	}
	return name, nil
}

func (a *About) count(t *catalog.Topic, lost map[ident.SegmentID]Lost) {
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

// storesOf names the nodes of a cluster, or the store of a broker that is alone.
func storesOf(s *catalog.State, self []byte) []string {
	list := []string{hex.EncodeToString(self)}
	for _, n := range s.Nodes() {
		if id := n.Store.String(); !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// sameCluster refuses a directory that has backups of another cluster: to keep so many would remove those.
// A broker that was alone and got others is the cluster that it was.
func (c *creation) sameCluster(state *catalog.State, store []byte) error {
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

// placed is a sealed segment, and where it is.
type placed struct {
	*catalog.SealedSegment
	topic *catalog.Topic
	in    *catalog.Range
}

// allSegments goes over the sealed segments of a catalog, a range after the other and the oldest first.
func allSegments(s *catalog.State) iter.Seq[placed] {
	return func(yield func(placed) bool) {
		for t := range s.After(catalog.Name{}) {
			for _, r := range t.Ranges {
				for i := range r.Segments {
					if !yield(placed{&r.Segments[i], t, r}) {
						return
					}
				}
			}
		}
	}
}
