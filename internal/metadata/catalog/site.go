package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// WriteMode counts how often a cluster has become read-only or writable, so the higher of two values is the newer.
//
// The root vnode decides it, and every other vnode copies it into its own log. It is thus ordered with the changes of each topic: a
// process that learns of its leadership also knows whether the cluster was read-only by then, however stale its copy of the root is.
type WriteMode uint64

// ReadOnly reports whether writes are rejected.
func (m WriteMode) ReadOnly() bool { return m%2 == 1 }

// ErrReadOnly rejects a request without effect. It has the code of a failover, which the clients of all protocols retry.
var ErrReadOnly error = status.NewReason(status.ReasonReadOnly, "the cluster is read-only: `quire cluster read-only` shows why")

// IsReadOnly reports whether err is ErrReadOnly, from this node or another.
func IsReadOnly(err error) bool { return err != nil && status.ReasonOf(err) == status.ReasonReadOnly }

// Site is a cluster's part in a switchover to or from a standby. Vnodes other than the root have only Mode.
type Site struct {
	Mode WriteMode
	// Since is when the cluster became read-only. Promoted is set if it has found the marker of a standby.
	Since    ident.Timestamp
	Promoted bool
	// Resuming is set while writes wait for a manifest that supersedes the final one.
	Resuming bool
	// Announced is the greatest name under which a final manifest may exist or still appear. StoredBy is the owner ID under which
	// that manifest is known to be stored and current, or zero.
	Announced string
	StoredBy  ident.Incarnation
	// AwaitsNodes is set from a promotion until enough nodes have joined.
	AwaitsNodes bool
	// Token is the idempotency token of the last change.
	Token ident.Incarnation
}

// Stopping reports whether the cluster is read-only and is meant to stay so.
func (s Site) Stopping() bool { return s.Mode.ReadOnly() && !s.Resuming }

// Stopped returns s for a cluster that is read-only from now on, if it was not already.
func (s Site) Stopped(now ident.Timestamp) Site {
	if s.Resuming = false; !s.Mode.ReadOnly() {
		s.Mode, s.Since = s.Mode+1, now
	}
	return s
}

// Superseded returns s for a cluster that has found the marker of a standby.
func (s Site) Superseded(now ident.Timestamp) Site {
	s.Promoted = true
	return s.Stopped(now)
}

// Resumed returns s for a writable cluster.
func (s Site) Resumed() Site {
	return Site{Mode: s.Mode + s.Mode%2, Announced: s.Announced, AwaitsNodes: s.AwaitsNodes, Token: s.Token}
}

// Site returns the vnode's record.
func (s *State) Site() Site { return s.site }

// WriteMode returns the newest mode among the vnodes.
func (c *Catalog) WriteMode() (newest WriteMode) {
	for _, s := range c.visible {
		newest = max(newest, s.site.Mode)
	}
	return newest
}

// maxManifestName limits Site.Announced, in bytes.
const maxManifestName = 64

// PutSite replaces the root's record, if its token still equals Before.
type PutSite struct {
	Site   Site
	Before ident.Incarnation
}

func (c PutSite) apply(s *State) (Result, error) {
	switch {
	case s.vnode != Root || c.Site.Token.IsZero() || c.Site.Token == c.Before || len(c.Site.Announced) > maxManifestName:
		return Result{}, fmt.Errorf("%w: the site's record needs the root vnode, a new token and a valid manifest name", ErrMalformed)
	case s.site.Token == c.Site.Token:
		return Result{Repeated: true}, nil
	case s.site.Token != c.Before || c.Site.Mode < s.site.Mode:
		return Result{}, fmt.Errorf("%w: the site's record has changed", ErrConflict)
	}
	s.site = c.Site
	return Result{}, nil
}

// NoteWriteMode copies the root's mode to another vnode. It is idempotent.
type NoteWriteMode struct {
	Vnode Vnode
	Mode  WriteMode
}

func (c NoteWriteMode) apply(s *State) (Result, error) {
	switch {
	case s.vnode == Root || s.vnode != c.Vnode:
		return Result{}, fmt.Errorf("%w: vnode %d cannot copy the write mode for vnode %d", ErrMalformed, s.vnode, c.Vnode)
	case c.Mode <= s.site.Mode:
		return Result{Repeated: true}, nil
	}
	s.site.Mode = c.Mode
	return Result{}, nil
}

// LastBackupEntry names the access entry with the time of the last backup.
const LastBackupEntry = "last-backup"

// DrillEntry names the access entry that only a drill has. It lists the locations of the primary's buckets, one on each line.
const DrillEntry = "drill-of"

// DrillOf returns that entry.
func DrillOf(locations []string) Access {
	return Access{Name: DrillEntry, Value: []byte(strings.Join(locations, "\n"))}
}

// IsDrillOf reports whether the cluster is a drill whose primary has the bucket at location.
func (s *State) IsDrillOf(location string) bool {
	e := s.access.Get(DrillEntry)
	return e != nil && slices.Contains(strings.Split(string(e.Value), "\n"), location)
}

// outdateFinal makes a read-only cluster write another final manifest, which has the change c. The new token also stops a writer that has
// read the access entries before c.
func (s *State) outdateFinal(c PutAccess) {
	if s.site.Mode.ReadOnly() && c.Entry.Name != LastBackupEntry {
		s.site.StoredBy, s.site.Token = ident.Incarnation{}, c.Token
	}
}

// NeedsWritable reports whether a read-only cluster rejects a command, because users would miss its effect on the standby, or because it
// removes records. Failovers, repairs and changes of the nodes continue. Package access decides for PutAccess, whose values are opaque here.
func NeedsWritable(c Command) bool {
	switch c.(type) {
	case CreateTopic, AlterTopic, DeleteTopic, OpenSession, Split, Merge, Trim, RaiseFloors, EraseKeys, BeginReplace, CommitReplace, NoteKafkaTxns:
		return true
	}
	return false
}

// Deferred holds the settings of a topic that a promoted cluster has too few nodes for. Changing such a setting removes it from here.
type Deferred struct {
	Replicas   uint8
	HardSpread bool
}

// after returns what remains deferred once the settings have changed.
func (d Deferred) after(old, next Settings) Deferred {
	if next.Replicas != old.Replicas {
		d.Replicas = 0
	}
	d.HardSpread = d.HardSpread && next.SpreadSoft && next.SpreadMin == old.SpreadMin && next.Spread == old.Spread
	return d
}

// DueSettings returns the topic's settings, with the deferred ones that the given nodes can satisfy.
func (t *Topic) DueSettings(nodes []*Node) Settings {
	s := t.Settings
	if n := t.Deferred.Replicas; n > 0 && CheckReplicas(n, len(nodes)) == nil {
		s.Replicas = n
	}
	if t.Deferred.HardSpread && Zones(nodes, s.Spread, func(*Node) bool { return true }) >= int(s.SpreadMin) {
		s.SpreadSoft = false
	}
	return s
}

// DeferSettings relaxes the settings of users' topics that one node cannot satisfy, until there are enough nodes. It is meant for a copy
// of the catalog made by Excerpt.
func (s *State) DeferSettings() {
	for _, t := range slices.Clone(s.ordered) {
		next := *t
		if t.Settings.Replicas > 1 {
			next.Deferred.Replicas, next.Settings.Replicas = t.Settings.Replicas, 0
		}
		if t.Settings.SpreadMin > 0 && !t.Settings.SpreadSoft {
			next.Deferred.HardSpread, next.Settings.SpreadSoft = true, true
		}
		if !t.Name.IsInternal() {
			s.put(&next)
		}
	}
}

// AwaitNodes marks the catalog of a promoted standby, which older releases cannot read. It is meant for the result of MovedWith.
func (s *State) AwaitNodes() {
	s.site.AwaitsNodes, s.pinnedLevel = true, max(s.pinnedLevel, feature.ReadOnly.Level())
}

func siteToPB(s Site) *pb.Site {
	if s == (Site{}) {
		return nil
	}
	return &pb.Site{
		Mode: uint64(s.Mode), SinceUs: int64(s.Since), Promoted: s.Promoted, Resuming: s.Resuming, Announced: s.Announced,
		StoredBy: idBytes(s.StoredBy), AwaitsNodes: s.AwaitsNodes, Token: idBytes(s.Token),
	}
}

func (d *decoder) site(m *pb.Site) Site {
	if m == nil {
		return Site{}
	}
	return Site{WriteMode(m.Mode), ident.Timestamp(m.SinceUs), m.Promoted, m.Resuming, m.Announced, d.id(m.StoredBy), m.AwaitsNodes, d.id(m.Token)}
}
