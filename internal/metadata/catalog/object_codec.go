package catalog

import (
	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

// This file converts the bucket and its objects to and from protobuf messages; see convert.go.

func bucketToPB(b *Bucket) *pb.Bucket {
	if b == nil {
		return nil
	}
	return &pb.Bucket{
		Location: b.Location, Owner: idBytes(b.Owner), Adopted: storesToPB(b.Adopted), Heartbeats: storesToPB(b.Heartbeats),
		Contested: b.Contested, Token: idBytes(b.Token), Predecessors: storesToPB(b.Predecessors),
		FenceSequence: b.Fence.Sequence, FenceToken: idBytes(b.Fence.Token), Superseded: b.Superseded, RecoveryPointUs: int64(b.RecoveryPoint),
	}
}

func (d *decoder) bucket(m *pb.Bucket) Bucket {
	return Bucket{
		Location: m.GetLocation(), Owner: d.id(m.GetOwner()), Adopted: d.stores(m.GetAdopted()),
		Heartbeats: d.stores(m.GetHeartbeats()), Contested: m.GetContested(), Token: d.id(m.GetToken()),
		Fence: Fence{m.GetFenceSequence(), d.id(m.GetFenceToken())}, Superseded: m.GetSuperseded(),
		RecoveryPoint: ident.Timestamp(m.GetRecoveryPointUs()), Predecessors: d.stores(m.GetPredecessors()),
	}
}

func objectIDToPB(id ObjectID) *pb.ObjectId {
	return &pb.ObjectId{Owner: idBytes(id.Owner), Segment: uint64(id.Segment), Attempt: idBytes(id.Attempt)}
}

func (d *decoder) objectID(m *pb.ObjectId) ObjectID {
	return ObjectID{Owner: d.id(m.GetOwner()), Segment: ident.SegmentID(m.GetSegment()), Attempt: d.id(m.GetAttempt())}
}

func objectIDsToPB(ids []ObjectID) (list []*pb.ObjectId) {
	for _, id := range ids {
		list = append(list, objectIDToPB(id))
	}
	return list
}

func (d *decoder) objectIDs(list []*pb.ObjectId) (ids []ObjectID) {
	for _, m := range list {
		ids = append(ids, d.objectID(m))
	}
	return ids
}

func objectToPB(o *Object) *pb.Object {
	if o == nil {
		return nil
	}
	return &pb.Object{
		Id: objectIDToPB(o.ObjectID), Size: o.Size, IndexAt: o.IndexAt,
		LostRecords: o.Lost.Records, KeptUsers: o.Lost.KeptUsers, KeptDigest: o.Lost.KeptDigest,
	}
}

func (d *decoder) object(m *pb.Object) Object {
	return Object{
		ObjectID: d.objectID(m.GetId()), Size: m.GetSize(), IndexAt: m.GetIndexAt(),
		Lost: LostTail{Records: m.GetLostRecords(), KeptUsers: m.GetKeptUsers(), KeptDigest: m.GetKeptDigest()},
	}
}

func retiredObjectItem(o RetiredObject) *pb.SnapshotItem {
	m := &pb.RetiredObject{Id: objectIDToPB(o.ObjectID), Size: o.Size, SinceUs: int64(o.Since)}
	return &pb.SnapshotItem{Item: &pb.SnapshotItem_RetiredObject{RetiredObject: m}}
}

func (d *decoder) retiredObject(m *pb.RetiredObject) RetiredObject {
	return RetiredObject{ObjectID: d.objectID(m.GetId()), Size: m.GetSize(), Since: ident.Timestamp(m.GetSinceUs())}
}
