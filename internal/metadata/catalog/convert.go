package catalog

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

// This file converts the state's types to and from protobuf messages. The conversions do not detect values that
// the Go types cannot represent. Callers detect those by re-encoding the result and comparing the bytes.

// decoder records the first error that occurs while converting a message.
type decoder struct{ err error }

// id decodes an ID. An empty slice yields the zero ID.
func (d *decoder) id(b []byte) (id ident.Incarnation) {
	if len(b) != 0 && len(b) != len(id) && d.err == nil {
		d.err = fmt.Errorf("invalid ID length of %d bytes", len(b))
	}
	copy(id[:], b)
	return id
}

func idBytes(id ident.Incarnation) []byte {
	if id.IsZero() {
		return nil
	}
	return id[:]
}

func nodeToPB(n *Node) *pb.Node {
	m := &pb.Node{
		Store: idBytes(n.Store), Process: idBytes(n.Process), Name: n.Name, Peer: n.Peer, Listen: n.Listen, Http: n.HTTP,
		JoinedUs: int64(n.Joined), Lost: n.Lost, Draining: n.Draining, Written: n.Written,
	}
	for _, name := range slices.Sorted(maps.Keys(n.Attrs)) {
		m.Attributes = append(m.Attributes, &pb.Attribute{Name: name, Value: n.Attrs[name]})
	}
	return m
}

func (d *decoder) node(m *pb.Node) *Node {
	n := &Node{
		Store: d.id(m.GetStore()), Process: d.id(m.GetProcess()), Name: m.GetName(),
		Peer: m.GetPeer(), Listen: m.GetListen(), HTTP: m.GetHttp(),
		Joined: ident.Timestamp(m.GetJoinedUs()), Lost: m.GetLost(), Draining: m.GetDraining(), Written: m.GetWritten(),
	}
	for _, a := range m.GetAttributes() {
		if n.Attrs == nil {
			n.Attrs = map[string]string{}
		}
		n.Attrs[a.Name] = a.Value
	}
	return n
}

func nameToPB(n Name) *pb.Name {
	return &pb.Name{Tenant: n.Tenant, Namespace: n.Namespace, Topic: n.Topic}
}

func nameFromPB(m *pb.Name) Name {
	return Name{m.GetTenant(), m.GetNamespace(), m.GetTopic()}
}

func ownerToPB(o Owner) *pb.Owner {
	return &pb.Owner{Store: idBytes(o.Store), Process: idBytes(o.Process)}
}

func (d *decoder) owner(m *pb.Owner) Owner {
	return Owner{Store: d.id(m.GetStore()), Process: d.id(m.GetProcess())}
}

func placementsToPB(list []Placement) (m []*pb.Placement) {
	for _, p := range list {
		m = append(m, &pb.Placement{Owner: ownerToPB(p.Owner), Replicas: storesToPB(p.Replicas)})
	}
	return m
}

func (d *decoder) placements(m []*pb.Placement) (list []Placement) {
	for _, p := range m {
		list = append(list, Placement{d.owner(p.GetOwner()), d.stores(p.GetReplicas())})
	}
	return list
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func topicToPB(t *Topic) *pb.Topic {
	return &pb.Topic{
		Id: idBytes(t.ID), Name: nameToPB(t.Name), Type: pb.TopicType(t.Type), Settings: settingsToPB(t.Settings),
		Version: t.Version, Token: idBytes(t.Token), CreatedUs: int64(t.Created), Sessions: t.Sessions, Erased: t.Erased,
		DeferredReplicas: uint32(t.Deferred.Replicas), DeferredHardSpread: t.Deferred.HardSpread, KafkaTxns: t.KafkaTxns,
	}
}

func (d *decoder) topic(m *pb.Topic) *Topic {
	return &Topic{
		ID: d.id(m.Id), Name: nameFromPB(m.Name), Type: TopicType(m.Type), Settings: settingsFromPB(m.Settings),
		Version: m.Version, Token: d.id(m.Token), Created: ident.Timestamp(m.CreatedUs), Sessions: m.Sessions, Erased: m.Erased,
		Deferred: Deferred{uint8(m.DeferredReplicas), m.DeferredHardSpread}, KafkaTxns: m.KafkaTxns,
	}
}

func rangeToPB(r *Range) *pb.Range {
	m := &pb.Range{
		Id: uint64(r.ID), FirstPosition: uint64(r.KeyRange.First), LastPosition: uint64(r.KeyRange.Last),
		Epoch: uint64(r.Epoch), Owner: ownerToPB(r.Owner), Version: r.Version,
		Start: uint64(r.Start), UserBefore: r.UserBefore, LastTimeUs: int64(r.LastTime), ByLoad: r.ByLoad,
		Floor: uint64(r.Floor.Offset), FloorUserBefore: r.Floor.UserBefore,
		Replacements: r.Replacements, Replacing: attemptToPB(r.Replacing), Sweep: sweepToPB(r.Sweep),
	}
	if r.Link != nil {
		m.Link = &pb.PartitionLink{Partition: r.Link.Partition, Base: r.Link.Base}
	}
	if r.Compaction != nil {
		m.Compaction = compactionToPB(*r.Compaction)
	}
	for _, id := range r.Parents {
		m.Parents = append(m.Parents, uint64(id))
	}
	for _, id := range r.Children {
		m.Children = append(m.Children, uint64(id))
	}
	if r.Open != nil {
		m.Open = openToPB(*r.Open)
	}
	return m
}

func (d *decoder) rng(m *pb.Range) *Range {
	r := &Range{
		ID:       ident.RangeID(m.Id),
		KeyRange: keyspace.KeyRange{First: ident.Position(m.FirstPosition), Last: ident.Position(m.LastPosition)},
		Epoch:    ident.Epoch(m.Epoch), Owner: d.owner(m.Owner), Version: m.Version,
		Start: ident.Offset(m.Start), UserBefore: m.UserBefore, LastTime: ident.Timestamp(m.LastTimeUs), ByLoad: m.ByLoad,
		Floor:        Floor{ident.Offset(m.Floor), m.FloorUserBefore},
		Replacements: m.Replacements, Replacing: d.attempt(m.Replacing), Sweep: sweepFromPB(m.Sweep),
	}
	if m.Link != nil {
		r.Link = &PartitionLink{m.Link.Partition, m.Link.Base}
	}
	if m.Compaction != nil {
		r.Compaction = new(compactionFromPB(m.Compaction))
	}
	for _, id := range m.Parents {
		r.Parents = append(r.Parents, ident.RangeID(id))
	}
	for _, id := range m.Children {
		r.Children = append(r.Children, ident.RangeID(id))
	}
	if m.Open != nil {
		open := d.open(m.Open)
		r.Open = &open
	}
	return r
}

func openToPB(s OpenSegment) *pb.OpenSegment {
	m := &pb.OpenSegment{
		Id: uint64(s.ID), Epoch: uint64(s.Epoch), Base: uint64(s.Base), UserBefore: s.UserBefore, Chain: s.Chain,
	}
	if len(s.Replicas) == 1 {
		m.Store = idBytes(s.Replicas[0])
	} else {
		m.Replicas = storesToPB(s.Replicas)
	}
	return m
}

func (d *decoder) open(m *pb.OpenSegment) OpenSegment {
	s := OpenSegment{
		ID: ident.SegmentID(m.GetId()), Epoch: ident.Epoch(m.GetEpoch()), Base: ident.Offset(m.GetBase()),
		UserBefore: m.GetUserBefore(), Chain: m.GetChain(), Replicas: d.stores(m.GetReplicas()),
	}
	if store := d.id(m.GetStore()); !store.IsZero() {
		s.Replicas = []ident.StoreID{store}
	}
	return s
}

// storesToPB encodes a segment's list of replica stores. A replica that has no store assigned becomes an empty
// element.
func storesToPB(stores []ident.StoreID) (list [][]byte) {
	for _, s := range stores {
		list = append(list, idBytes(s))
	}
	return list
}

func (d *decoder) stores(list [][]byte) (stores []ident.StoreID) {
	for _, b := range list {
		stores = append(stores, d.id(b))
	}
	return stores
}

func sealToPB(s Seal) *pb.Seal {
	return &pb.Seal{
		End: uint64(s.End), Digest: s.Digest, Users: s.Users, Bytes: s.Bytes, LastTimeUs: int64(s.LastTime),
	}
}

func sealFromPB(m *pb.Seal) Seal {
	return Seal{
		End: ident.Offset(m.GetEnd()), Digest: m.GetDigest(), Users: m.GetUsers(), Bytes: m.GetBytes(),
		LastTime: ident.Timestamp(m.GetLastTimeUs()),
	}
}

func endingToPB(e Ending) *pb.Ending {
	return &pb.Ending{
		Range: uint64(e.Range), Epoch: uint64(e.Epoch), Version: e.Version, Open: uint64(e.Open), Seal: sealToPB(e.Seal),
	}
}

func endingFromPB(m *pb.Ending) Ending {
	return Ending{
		Range: ident.RangeID(m.GetRange()), Epoch: ident.Epoch(m.GetEpoch()), Version: m.GetVersion(),
		Open: ident.SegmentID(m.GetOpen()), Seal: sealFromPB(m.GetSeal()),
	}
}

func sealedToPB(s SealedSegment) *pb.SealedSegment {
	m := &pb.SealedSegment{Opened: openToPB(s.OpenSegment), Seal: sealToPB(s.Seal), Object: objectToPB(s.Object), Times: timeBlocksToPB(s.Times)}
	if x := s.Replacement; x != nil {
		m.Replacement = &pb.Replacement{NextChain: x.NextChain, Lost: x.Lost}
	}
	return m
}

func (d *decoder) sealed(m *pb.SealedSegment) SealedSegment {
	g := SealedSegment{OpenSegment: d.open(m.Opened), Seal: sealFromPB(m.Seal), Times: timeBlocksFromPB(m.Times)}
	if m.Object != nil {
		g.Object = new(d.object(m.Object))
	}
	if x := m.Replacement; x != nil {
		g.Replacement = &Replacement{x.NextChain, x.Lost}
	}
	return g
}

func retiredToPB(r Retired) *pb.Retired {
	return &pb.Retired{Segment: uint64(r.Segment), Topic: idBytes(r.Topic), Store: idBytes(r.Store)}
}

func (d *decoder) retired(m *pb.Retired) Retired {
	return Retired{Segment: ident.SegmentID(m.Segment), Topic: d.id(m.Topic), Store: d.id(m.Store)}
}

func tombstoneToPB(t Tombstone) *pb.Tombstone {
	return &pb.Tombstone{Id: idBytes(t.ID), Name: nameToPB(t.Name), DeletedUs: int64(t.Deleted)}
}

func (d *decoder) tombstone(m *pb.Tombstone) Tombstone {
	return Tombstone{ID: d.id(m.Id), Name: nameFromPB(m.Name), Deleted: ident.Timestamp(m.DeletedUs)}
}

func lossToPB(l Loss) *pb.Loss {
	return &pb.Loss{Store: idBytes(l.Store), Process: idBytes(l.Process), Accepted: l.Accepted, Heir: idBytes(l.Heir)}
}

func (d *decoder) loss(m *pb.Loss) Loss {
	return Loss{Store: d.id(m.GetStore()), Process: d.id(m.GetProcess()), Accepted: m.GetAccepted(), Heir: d.id(m.GetHeir())}
}

// numbers converts a slice from one uint32 type to another.
func numbers[To, From ~uint32](from []From) (to []To) {
	for _, n := range from {
		to = append(to, To(n))
	}
	return to
}

// sizeToPB encodes a size setting that older format versions lack. The default becomes 0, so that the field is
// omitted, and 0 (disabled) becomes -1.
func sizeToPB(size, standard uint64) int64 {
	switch size {
	case standard:
		return 0
	case 0:
		return -1
	}
	return int64(size)
}

func sizeFromPB(size int64, standard uint64) uint64 {
	switch size {
	case 0:
		return standard
	case -1:
		return 0
	}
	return uint64(size)
}
