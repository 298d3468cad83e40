package catalog

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// Loader rebuilds a State from the chunks of a snapshot, which must be added in order. It returns a
// *status.Error with code status.DataNewer for an unknown version, and status.DataCorrupt for a snapshot that
// is damaged, incomplete, reordered or violates an invariant. A Loader must not be used after an error.
type Loader struct {
	state *State
	// version is the snapshot's format version.
	version uint32
	next    uint64 // index of the next expected chunk
	stage   stage
	items   uint64
	digest  xxh3.Hasher
	// topic, rng and retired are the topic, the range and the pending segment deletion that were most recently
	// read from the snapshot. The next snapshot item must belong to them or sort after them.
	topic   *Topic
	rng     *Range
	retired Retired
	// object is the retired object that was most recently read.
	object ObjectID
}

// stage is the section of the snapshot being loaded. It only moves forward.
type stage uint8

const (
	atHeader stage = iota
	atLosses
	atNamespaces
	atNodes
	atAccess
	atTopics
	atRetired
	atRetiredObjects
	atTombstones
	atEnd
)

var errOrder = errors.New("an item of the catalog snapshot is out of order")

// NewLoader returns a Loader that expects the first chunk of a snapshot.
func NewLoader() *Loader { return &Loader{state: empty()} }

// Add loads the next chunk. It does not retain b.
func (l *Loader) Add(b []byte) error {
	if len(b) > MaxChunk {
		return status.New(status.DataCorrupt, "catalog snapshot: chunk of %d bytes exceeds the limit of %d", len(b), MaxChunk)
	}
	var chunk pb.SnapshotChunk
	if err := chunk.UnmarshalVT(b); err != nil {
		return status.New(status.DataCorrupt, "catalog snapshot, chunk %d: %w", l.next, err)
	}
	if l.stage == atHeader && len(chunk.Items) > 0 {
		// Check the version first, or a newer format would be misreported as corruption.
		if h := chunk.Items[0].GetHeader(); h != nil {
			if err := checkVersion("snapshot", h.Version, SnapshotVersion); err != nil {
				return err
			}
		}
	}
	if err := l.addChunk(&chunk, b); err != nil {
		return status.New(status.DataCorrupt, "catalog snapshot, chunk %d: %w", l.next, err)
	}
	l.next++
	_, _ = l.digest.Write(b) // hash writes never fail
	return nil
}

// State returns the loaded state, after verifying that the snapshot is complete and satisfies all invariants.
func (l *Loader) State() (*State, error) {
	if l.stage != atEnd {
		return nil, status.New(status.DataCorrupt, "catalog snapshot: missing footer after %d chunks", l.next)
	}
	if l.version < 9 && l.state.hasForgottenNodes() {
		return nil, status.New(status.DataCorrupt, "catalog snapshot: version %d does not support forgotten nodes", l.version)
	}
	if err := l.state.Check(); err != nil {
		return nil, status.New(status.DataCorrupt, "catalog snapshot: %w", err)
	}
	if l.version < 10 && l.state.hasExpiredTombstones() {
		return nil, status.New(status.DataCorrupt, "catalog snapshot: version %d does not support expired tombstones", l.version)
	}
	return l.state, nil
}

func (l *Loader) addChunk(chunk *pb.SnapshotChunk, b []byte) error {
	switch {
	case l.stage == atEnd:
		return errors.New("unexpected chunk after the footer")
	case chunk.Index != l.next:
		return fmt.Errorf("unexpected chunk index %d", chunk.Index)
	case len(chunk.Items) == 0:
		return errors.New("empty chunk")
	}
	again := pb.SnapshotChunk{Index: chunk.Index}
	for _, item := range chunk.Items {
		encoded, err := l.addItem(item)
		if err != nil {
			return fmt.Errorf("item %d: %w", l.items, err)
		}
		again.Items = append(again.Items, encoded)
		l.items++
	}
	if l.stage == atEnd && len(chunk.Items) != 1 {
		return errors.New("the footer must be the only item in its chunk")
	}
	encoded, err := again.MarshalVT()
	if err != nil {
		return err
	}
	if !bytes.Equal(encoded, b) {
		return errUnknownFields
	}
	return nil
}

// addItem loads one item and returns its canonical encoding, which the caller compares with the input.
func (l *Loader) addItem(item *pb.SnapshotItem) (*pb.SnapshotItem, error) {
	var d decoder
	var err error
	var again *pb.SnapshotItem
	switch m := item.Item.(type) {
	case *pb.SnapshotItem_Header:
		l.state.cluster, l.state.rebalance = d.id(m.Header.Cluster), ident.SegmentID(m.Header.Rebalance)
		l.state.pinnedLevel = feature.Level(m.Header.PinnedLevel)
		l.state.site, l.state.timeline = d.site(m.Header.Site), m.Header.Timeline
		l.state.accessToken = d.id(m.Header.Access)
		for _, loss := range m.Header.Losses {
			l.state.losses = append(l.state.losses, d.loss(loss))
		}
		if m.Header.Bucket != nil {
			l.state.bucket = new(d.bucket(m.Header.Bucket))
		}
		err = l.addHeader(m.Header)
		again = l.state.headerItem(m.Header.Version)
	case *pb.SnapshotItem_Loss:
		loss := d.loss(m.Loss)
		again = lossItem(loss)
		err = l.addLoss(loss)
	case *pb.SnapshotItem_Namespace:
		n := Namespace{m.Namespace.Tenant, m.Namespace.Namespace}
		err = l.advance(atNamespaces)
		l.state.namespaces = append(l.state.namespaces, n)
		again = namespaceItem(n)
	case *pb.SnapshotItem_Node:
		n := d.node(m.Node)
		again = nodeItem(n)
		err = l.addNode(n)
	case *pb.SnapshotItem_Access:
		a := accessFromPB(m.Access)
		again = accessItem(&a)
		err = l.addAccess(&a)
	case *pb.SnapshotItem_Topic:
		t := d.topic(m.Topic)
		again = topicItem(t)
		err = l.addTopic(t)
	case *pb.SnapshotItem_Erasure:
		e := d.erasure(m.Erasure)
		again = erasureItem(&e)
		err = l.addErasure(e)
	case *pb.SnapshotItem_Range:
		r := d.rng(m.Range)
		again = rangeItem(r)
		err = l.addRange(r)
	case *pb.SnapshotItem_Segment:
		g := d.sealed(m.Segment)
		again = segmentItem(g)
		err = l.addSegment(g)
	case *pb.SnapshotItem_Retired:
		r := d.retired(m.Retired)
		again = retiredItem(r)
		err = l.addRetired(r)
	case *pb.SnapshotItem_RetiredObject:
		o := d.retiredObject(m.RetiredObject)
		again = retiredObjectItem(o)
		err = l.addRetiredObject(o)
	case *pb.SnapshotItem_Tombstone:
		t := d.tombstone(m.Tombstone)
		again = tombstoneItem(t)
		err = l.addTombstone(t)
	case *pb.SnapshotItem_Footer:
		err = l.addFooter(m.Footer)
		again = footerItem(m.Footer.Items, m.Footer.Digest)
	default:
		err = errors.New("unknown item kind")
	}
	if d.err != nil {
		return nil, d.err
	}
	return again, err
}

// advance moves the loader to the given section of the snapshot, or returns errOrder if the sections are out of
// order.
func (l *Loader) advance(to stage) error {
	if l.stage == atHeader || to < l.stage {
		return errOrder
	}
	l.stage = to
	return nil
}

func (l *Loader) addHeader(h *pb.SnapshotHeader) error {
	if l.stage != atHeader {
		return errOrder
	}
	l.stage, l.version = atLosses, h.Version
	l.state.nextRange = ident.RangeID(h.NextRange)
	l.state.nextSegment = ident.SegmentID(h.NextSegment)
	l.state.deletions = h.Deletions
	l.state.vnode, l.state.depth, l.state.table = Vnode(h.Vnode), int(h.Depth), numbers[Vnode](h.Table)
	if l.version < 4 && len(h.Cluster) > 0 || l.version < 7 && l.state.sharded() || l.version < l.state.bucket.minVersion() ||
		l.version < 11 && (h.Site != nil || h.Timeline != 0) {
		return errUnknownFields
	}
	return nil
}

// addLoss appends a lost node that did not fit in the snapshot's header.
func (l *Loader) addLoss(loss Loss) error {
	if l.version < 9 || len(l.state.losses) < MaxNodes {
		return errUnknownFields
	}
	l.state.losses = append(l.state.losses, loss)
	return l.advance(atLosses)
}

// addNode appends a node. Check verifies the order later.
func (l *Loader) addNode(n *Node) error {
	if l.version < 4 {
		return errUnknownFields
	}
	l.state.nodes = append(l.state.nodes, n)
	return l.advance(atNodes)
}

// addAccess appends an access entry. Check verifies the order later.
func (l *Loader) addAccess(a *Access) error {
	if l.version < 6 {
		return errUnknownFields
	}
	l.state.access.load(a)
	return l.advance(atAccess)
}

// addTopic appends a topic read from the snapshot. State.Check later verifies the order. It also detects
// duplicate names and IDs, because the indexes by name and ID then have fewer entries than the list of topics.
func (l *Loader) addTopic(t *Topic) error {
	if err := l.advance(atTopics); err != nil {
		return err
	}
	if scope, ok := l.state.namespace(t.Name); ok {
		t.Name.Tenant, t.Name.Namespace = scope.Tenant, scope.Namespace
	} else if l.version < 7 {
		return fmt.Errorf("topic %s has no namespace", t.Name)
	}
	if t.Sessions > 0 && l.version < 3 {
		return fmt.Errorf("topic %s has sessions, which snapshot version %d does not support", t.Name, l.version)
	}
	if l.version < minSettingsVersion(t.Settings) || l.version < 11 && (t.Deferred != (Deferred{}) || t.KafkaTxns) {
		return fmt.Errorf("topic %s has settings that snapshot version %d does not support", t.Name, l.version)
	}
	l.topic, l.rng = t, nil
	l.state.ordered = append(l.state.ordered, t)
	l.state.byID[t.ID], l.state.byName[t.Name] = t, t
	return nil
}

func (l *Loader) addErasure(e Erasure) error {
	if l.stage != atTopics || l.rng != nil {
		return errOrder
	}
	e.Number = l.topic.LastErasure() + 1
	l.topic.Erasures = append(l.topic.Erasures, e)
	return nil
}

func (l *Loader) addRange(r *Range) error {
	if l.stage != atTopics || l.topic == nil {
		return errOrder
	}
	if l.version < 2 && len(r.Parents)+len(r.Children) > 0 || l.version < 6 && r.ByLoad || l.version < 8 && r.Floor != (Floor{}) ||
		l.version < 11 && (r.needsVersion11() || l.topic.LastErasure() > 0) {
		return errUnknownFields
	}
	l.rng = r
	l.topic.Ranges = append(l.topic.Ranges, r)
	l.state.rangeTopics[r.ID] = l.topic.ID
	if r.Open != nil {
		return l.checkSlots(r.Open)
	}
	return nil
}

func (l *Loader) addSegment(g SealedSegment) error {
	if l.stage != atTopics || l.rng == nil {
		return errOrder
	}
	if l.version < 9 && g.Object != nil || g.Times != nil && (l.version < 11 || !l.topic.Partitioned()) {
		return errUnknownFields
	}
	if n := len(l.rng.Segments); n > 0 {
		g.Replicas = sharedSlots(g.Replicas, l.rng.Segments[n-1].Replicas)
	}
	l.rng.Segments = append(l.rng.Segments, g)
	return l.checkSlots(&g.OpenSegment)
}

// checkSlots rejects a segment with several replicas in a snapshot older than version 4.
func (l *Loader) checkSlots(s *OpenSegment) error {
	if l.version < 4 && len(s.Replicas) > 1 {
		return fmt.Errorf("segment %v has %d replica slots, which snapshot version %d does not support", s.ID, len(s.Replicas), l.version)
	}
	return nil
}

func (l *Loader) addRetired(r Retired) error {
	if err := l.advance(atRetired); err != nil {
		return err
	}
	if compareRetired(l.retired, r) >= 0 || l.version < 4 && r.Segment == l.retired.Segment {
		return errOrder
	}
	l.retired = r
	l.state.retire([]Retired{r})
	return nil
}

func (l *Loader) addRetiredObject(o RetiredObject) error {
	if l.version < 9 {
		return errUnknownFields
	}
	if l.object.compare(o.ObjectID) >= 0 {
		return errOrder
	}
	l.object, l.state.retiredObjects[o.ObjectID] = o.ObjectID, o
	return l.advance(atRetiredObjects)
}

func (l *Loader) addTombstone(t Tombstone) error {
	if err := l.advance(atTombstones); err != nil {
		return err
	}
	if scope, ok := l.state.namespace(t.Name); ok {
		t.Name.Tenant, t.Name.Namespace = scope.Tenant, scope.Namespace
	}
	l.state.tombstones = append(l.state.tombstones, t)
	l.state.tombstonesByID[t.ID] = t
	return nil
}

func (l *Loader) addFooter(f *pb.SnapshotFooter) error {
	if err := l.advance(atEnd); err != nil {
		return err
	}
	if f.Items != l.items || f.Digest != l.digest.Sum64() {
		return fmt.Errorf("the footer declares %d items with digest %016x, got %d with %016x",
			f.Items, f.Digest, l.items, l.digest.Sum64())
	}
	return nil
}
