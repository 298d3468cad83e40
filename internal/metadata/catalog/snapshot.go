package catalog

import (
	"iter"
	"slices"

	"github.com/zeebo/xxh3"

	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

// SnapshotVersion is the newest snapshot format version that this build can read.
const SnapshotVersion = 11

// MaxChunk is the maximum size of a snapshot chunk in bytes.
const MaxChunk = 256 << 10

// Snapshot encodes the state as a sequence of chunks of at most MaxChunk bytes, for a Loader to read. Equal
// states produce equal chunks. The state is captured at the time of the call, so another goroutine may consume
// the sequence while further commands are applied. The consumer owns each chunk.
func (s *State) Snapshot() iter.Seq[[]byte] { return s.snapshot(s.minVersion()) }

// minVersion returns the oldest format version that can represent the state, but at least releasedVersion.
func (s *State) minVersion() uint32 {
	version := uint32(releasedVersion)
	if s.sharded() {
		version = 7
	}
	if s.usesBucket() || s.hasForgottenNodes() || s.pinnedLevel != 0 {
		version = 9
	}
	if s.hasExpiredTombstones() || s.bucket.minVersion() == 10 {
		version = 10
	}
	if s.site != (Site{}) || s.timeline != 0 {
		version = 11
	}
	for _, t := range s.ordered {
		if slices.ContainsFunc(t.Ranges, (*Range).hasSkippedEpochs) {
			version = max(version, 9)
		}
		if slices.ContainsFunc(t.Ranges, func(r *Range) bool { return r.Floor != Floor{} }) {
			version = max(version, 8)
		}
		if t.hasTimes() || t.KafkaTxns || t.Deferred != (Deferred{}) || t.LastErasure() > 0 || slices.ContainsFunc(t.Ranges, (*Range).needsVersion11) {
			version = max(version, 11)
		}
		if _, listed := s.namespace(t.Name); !listed {
			version = max(version, 7)
		}
		version = max(version, minSettingsVersion(t.Settings))
		if slices.ContainsFunc(t.Ranges, func(r *Range) bool { return r.ByLoad }) {
			version = max(version, 6)
		}
	}
	if s.rebalance > 0 || !s.accessToken.IsZero() || slices.ContainsFunc(s.nodes, func(n *Node) bool { return n.Draining || n.Written > 0 }) {
		version = max(version, 6)
	}
	return version
}

func (r *Range) needsVersion11() bool {
	return r.Link != nil || r.Replacements > 0 || r.Compaction != nil
}

func (s *State) snapshot(version uint32) iter.Seq[[]byte] {
	// A shallow copy is enough: topics, nodes and access entries are immutable, and the shared slices are only
	// appended to or resliced from the front.
	view := &State{
		vnode: s.vnode, depth: s.depth, table: s.table, losses: s.losses, bucket: s.bucket, pinnedLevel: s.pinnedLevel, site: s.site,
		cluster: s.cluster, nodes: s.nodes, access: s.access, accessToken: s.accessToken, rebalance: s.rebalance, namespaces: s.namespaces, ordered: slices.Clone(s.ordered), tombstones: s.tombstones,
		deletions: s.deletions, nextRange: s.nextRange, nextSegment: s.nextSegment, timeline: s.timeline,
	}
	retired, objects := s.retiredInOrder(), s.RetiredObjects()
	return func(yield func([]byte) bool) {
		w := chunkWriter{yield: yield}
		for item := range view.items(version, retired, objects) {
			if !w.add(item) {
				return
			}
		}
		if w.flush() {
			w.finish()
		}
	}
}

// items iterates over the snapshot's items in order, excluding the footer.
func (s *State) items(version uint32, retired []Retired, objects []RetiredObject) iter.Seq[*pb.SnapshotItem] {
	return func(yield func(*pb.SnapshotItem) bool) {
		if !yield(s.headerItem(version)) {
			return
		}
		_, losses := s.splitLosses()
		for _, l := range losses {
			if !yield(lossItem(l)) {
				return
			}
		}
		for _, n := range s.namespaces {
			if !yield(namespaceItem(n)) {
				return
			}
		}
		for _, n := range s.nodes {
			if !yield(nodeItem(n)) {
				return
			}
		}
		for a := range s.access.All() {
			if !yield(accessItem(a)) {
				return
			}
		}
		for _, t := range s.ordered {
			for item := range topicItems(t) {
				if !yield(item) {
					return
				}
			}
		}
		for _, r := range retired {
			if !yield(retiredItem(r)) {
				return
			}
		}
		for _, o := range objects {
			if !yield(retiredObjectItem(o)) {
				return
			}
		}
		for _, t := range s.tombstones {
			if !yield(tombstoneItem(t)) {
				return
			}
		}
	}
}

func topicItems(t *Topic) iter.Seq[*pb.SnapshotItem] {
	return func(yield func(*pb.SnapshotItem) bool) {
		if !yield(topicItem(t)) {
			return
		}
		for i := range t.Erasures {
			if !yield(erasureItem(&t.Erasures[i])) {
				return
			}
		}
		for _, r := range t.Ranges {
			if !yield(rangeItem(r)) {
				return
			}
			for _, g := range r.Segments {
				if !yield(segmentItem(g)) {
					return
				}
			}
		}
	}
}

func (s *State) headerItem(version uint32) *pb.SnapshotItem {
	h := &pb.SnapshotHeader{
		Version: version, NextRange: uint64(s.nextRange), NextSegment: uint64(s.nextSegment),
		Deletions: s.deletions, Cluster: idBytes(s.cluster), Rebalance: uint64(s.rebalance), Access: idBytes(s.accessToken),
		Vnode: uint32(s.vnode), Depth: uint32(s.depth), Table: numbers[uint32](s.table), Bucket: bucketToPB(s.bucket),
		PinnedLevel: uint32(s.pinnedLevel), Site: siteToPB(s.site), Timeline: s.timeline,
	}
	losses, _ := s.splitLosses()
	for _, l := range losses {
		h.Losses = append(h.Losses, lossToPB(l))
	}
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Header{Header: h}}
}

func lossItem(l Loss) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Loss{Loss: lossToPB(l)}}
}

func namespaceItem(n Namespace) *pb.SnapshotItem {
	m := &pb.Namespace{Tenant: n.Tenant, Namespace: n.Namespace}
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Namespace{Namespace: m}}
}

func nodeItem(n *Node) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Node{Node: nodeToPB(n)}}
}

func accessItem(a *Access) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Access{Access: accessToPB(a)}}
}

func topicItem(t *Topic) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Topic{Topic: topicToPB(t)}}
}

func rangeItem(r *Range) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Range{Range: rangeToPB(r)}}
}

func segmentItem(g SealedSegment) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Segment{Segment: sealedToPB(g)}}
}

func retiredItem(r Retired) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Retired{Retired: retiredToPB(r)}}
}

func tombstoneItem(t Tombstone) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Tombstone{Tombstone: tombstoneToPB(t)}}
}

func footerItem(items, digest uint64) *pb.SnapshotItem {
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_Footer{Footer: &pb.SnapshotFooter{Items: items, Digest: digest}}}
}

// chunkWriter packs snapshot items into chunks. add and flush return false once the consumer has stopped.
type chunkWriter struct {
	yield  func([]byte) bool
	chunk  pb.SnapshotChunk
	size   int
	items  uint64
	digest xxh3.Hasher
}

// itemFrame and chunkFrame are upper bounds on the encoding overhead in bytes per item and per chunk.
const (
	itemFrame  = 8
	chunkFrame = 16
)

func (w *chunkWriter) add(item *pb.SnapshotItem) bool {
	n := item.SizeVT() + itemFrame
	if w.size+n > MaxChunk-chunkFrame && !w.flush() {
		return false
	}
	w.chunk.Items = append(w.chunk.Items, item)
	w.size += n
	w.items++
	return true
}

func (w *chunkWriter) flush() bool {
	b, err := w.chunk.MarshalVT()
	if err != nil {
		panic("catalog: encode snapshot: " + err.Error())
	}
	clear(w.chunk.Items)
	w.chunk.Items, w.size = w.chunk.Items[:0], 0
	w.chunk.Index++
	_, _ = w.digest.Write(b) // hash writes never fail
	return w.yield(b)
}

func (w *chunkWriter) finish() {
	w.chunk.Items = append(w.chunk.Items, footerItem(w.items, w.digest.Sum64()))
	w.flush()
}
