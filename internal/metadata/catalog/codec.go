package catalog

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// CommandVersion is the newest command format version that this build can read.
const CommandVersion = 11

// releasedVersion is the format version that all nodes can read, whatever their feature level. Anything that it
// can represent is encoded in it, so that mixed-version clusters interoperate.
const releasedVersion = 5

// MaxCommand is the maximum size of an encoded command in bytes.
const MaxCommand = 64 << 10

// errUnknownFields means that a message decodes, but has unknown fields or a non-canonical encoding.
var errUnknownFields = errors.New("unknown fields or non-canonical encoding")

// MarshalCommand encodes a command deterministically. It returns an error wrapping ErrMalformed if the format
// cannot represent the command.
func MarshalCommand(c Command) ([]byte, error) {
	return marshalCommand(c, max(minCommandVersion(c), releasedVersion))
}

func marshalCommand(c Command, version uint32) ([]byte, error) {
	if version < minCommandVersion(c) {
		return nil, fmt.Errorf("%w: command version %d does not support %T", ErrMalformed, version, c)
	}
	m, err := commandToPB(c)
	if err != nil {
		return nil, err
	}
	m.Version = version
	if n := m.SizeVT(); n > MaxCommand {
		return nil, fmt.Errorf("%w: %T of %d bytes exceeds the limit of %d", ErrMalformed, c, n, MaxCommand)
	}
	b, err := m.MarshalVT()
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", c, err)
	}
	return b, nil
}

// UnmarshalCommand decodes the output of MarshalCommand from this or an earlier version. It returns a
// *status.Error with code status.DataNewer for an unknown version, and status.DataCorrupt for any other input.
// It does not retain b.
func UnmarshalCommand(b []byte) (Command, error) {
	if len(b) > MaxCommand {
		return nil, status.New(status.DataCorrupt, "catalog command of %d bytes exceeds the limit of %d", len(b), MaxCommand)
	}
	var m pb.Command
	if err := m.UnmarshalVT(b); err != nil {
		return nil, status.New(status.DataCorrupt, "decode catalog command: %w", err)
	}
	if err := checkVersion("command", m.Version, CommandVersion); err != nil {
		return nil, err
	}
	c, err := commandFromPB(&m)
	if err != nil {
		return nil, status.New(status.DataCorrupt, "decode catalog command: %w", err)
	}
	again, err := marshalCommand(c, m.Version)
	if err != nil {
		return nil, status.New(status.DataCorrupt, "decode catalog command: %w", err)
	}
	if !bytes.Equal(again, b) {
		return nil, status.New(status.DataCorrupt, "decode catalog command: %w", errUnknownFields)
	}
	return c, nil
}

func checkVersion(what string, got, known uint32) error {
	switch {
	case got == 0:
		return status.New(status.DataCorrupt, "catalog %s has no version", what)
	case got > known:
		return status.New(status.DataNewer, "catalog %s has version %d, but this program supports up to version %d", what, got, known)
	}
	return nil
}

// minCommandVersion returns the oldest format version that can represent c.
func minCommandVersion(c Command) uint32 {
	first, slots := uint32(1), 0
	switch c := c.(type) {
	case CreateTopic:
		if c.SkippedEpochs > 0 || len(c.Layout.Placements)+len(c.Layout.Of)+len(c.Starts.Positions)+len(c.Starts.Offsets) > 0 {
			return max(10, minSettingsVersion(c.Settings))
		}
		if c.AnyNamespace {
			return max(7, minSettingsVersion(c.Settings))
		}
		if first, slots = minSettingsVersion(c.Settings), len(c.Replicas); c.OwnEpochs {
			first = max(first, 6)
		}
	case AlterTopic:
		first = minSettingsVersion(c.Settings)
	case DeleteTopic:
		if c.TombstoneSeconds > 0 {
			return 10
		}
	case Grant:
		slots = len(c.Replicas)
	case Roll:
		slots = len(c.Replicas)
	case Split:
		if c.Partitions > 0 {
			return 11
		}
		if first, slots = 2, len(c.Below)+len(c.Above); c.ByLoad {
			return 6
		}
	case Merge:
		first, slots = 2, len(c.Replicas)
	case OpenSession:
		first = 3
	case FoundCluster, PutNode:
		first = 4
	case PutBucket:
		return c.Bucket.minVersion()
	case BeginUpload, CommitUpload, ReleaseReplicas, DateObjects, ForgetObjects:
		return 9
	case NoteTimes, rewriteCommand, PutSite, NoteWriteMode, NoteKafkaTxns:
		return 11
	case RaiseFloors:
		return 8
	case ForgetNode, PinLevel, SkipEpochs:
		return 9
	case NoteLoss:
		if c.Before >= MaxNodes {
			return 9
		}
		return 7
	case AddVnodes, SplitVnode:
		return 7
	case AssignReplicas, RemoveNode, DrainNode, Rebalance, NoteWritten, PutAccess:
		return 6
	}
	if slots > 0 {
		return max(first, 4)
	}
	return first
}

func commandToPB(c Command) (*pb.Command, error) {
	m := &pb.Command{}
	switch c := c.(type) {
	case CreateTopic:
		if err := c.Settings.Check(); err != nil {
			return nil, fmt.Errorf("%w: create %s: %w", ErrMalformed, c.Name, err)
		}
		m.Command = &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Id: idBytes(c.ID), Name: nameToPB(c.Name), Type: pb.TopicType(c.Type), Settings: settingsToPB(c.Settings),
			CreatedUs: int64(c.Created), Owner: ownerToPB(c.Owner), Deletions: c.Deletions, Replicas: storesToPB(c.Replicas),
			OwnEpochs: c.OwnEpochs, AnyNamespace: c.AnyNamespace, SkippedEpochs: uint64(c.SkippedEpochs),
			Placements: placementsToPB(c.Layout.Placements), PlacementOf: c.Layout.Of,
			PartitionPositions: c.Starts.Positions, PartitionOffsets: c.Starts.Offsets,
		}}
	case AlterTopic:
		if err := c.Settings.Check(); err != nil {
			return nil, fmt.Errorf("%w: alter %v: %w", ErrMalformed, c.Topic, err)
		}
		m.Command = &pb.Command_AlterTopic{AlterTopic: &pb.AlterTopic{
			Topic: idBytes(c.Topic), Version: c.Version, Token: idBytes(c.Token), Settings: settingsToPB(c.Settings),
		}}
	case DeleteTopic:
		m.Command = &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{
			Topic: idBytes(c.Topic), DeletedUs: int64(c.Deleted), TombstoneSeconds: c.TombstoneSeconds,
		}}
	case Grant:
		m.Command = &pb.Command_Grant{Grant: &pb.Grant{
			Topic: idBytes(c.Topic), Range: uint64(c.Range), Epoch: uint64(c.Epoch), Version: c.Version,
			Open: uint64(c.Open), Seal: sealToPB(c.Seal), Owner: ownerToPB(c.Owner), Replicas: storesToPB(c.Replicas),
		}}
	case Roll:
		m.Command = &pb.Command_Roll{Roll: &pb.Roll{
			Topic: idBytes(c.Topic), Range: uint64(c.Range), Epoch: uint64(c.Epoch), Version: c.Version,
			Open: uint64(c.Open), Seal: sealToPB(c.Seal), Replicas: storesToPB(c.Replicas),
		}}
	case Split:
		m.Command = &pb.Command_Split{Split: &pb.Split{
			Topic: idBytes(c.Topic), Ending: endingToPB(c.Ending), At: uint64(c.At),
			Below: storesToPB(c.Below), Above: storesToPB(c.Above), ByLoad: c.ByLoad, Partitions: c.Partitions,
		}}
	case Merge:
		m.Command = &pb.Command_Merge{Merge: &pb.Merge{
			Topic: idBytes(c.Topic), Left: endingToPB(c.Left), Right: endingToPB(c.Right), Replicas: storesToPB(c.Replicas),
		}}
	case OpenSession:
		m.Command = &pb.Command_OpenSession{OpenSession: &pb.OpenSession{Topic: idBytes(c.Topic), Sessions: c.Sessions}}
	case AssignReplicas:
		m.Command = &pb.Command_AssignReplicas{AssignReplicas: &pb.AssignReplicas{
			Topic: idBytes(c.Topic), Range: uint64(c.Range), Segment: uint64(c.Segment), Before: storesToPB(c.Before), After: storesToPB(c.After),
		}}
	case Trim:
		m.Command = &pb.Command_Trim{Trim: &pb.Trim{
			Topic: idBytes(c.Topic), TopicVersion: c.TopicVersion, Range: uint64(c.Range), Through: uint64(c.Through),
		}}
	case RaiseFloors:
		raise := &pb.RaiseFloors{Topic: idBytes(c.Topic)}
		for _, f := range c.Floors {
			raise.Floors = append(raise.Floors, &pb.RangeFloor{Range: uint64(f.Range), Offset: uint64(f.Offset), UserBefore: f.UserBefore})
		}
		m.Command = &pb.Command_RaiseFloors{RaiseFloors: raise}
	case ConfirmRetired:
		confirm := &pb.ConfirmRetired{}
		for _, r := range c.Retired {
			confirm.Retired = append(confirm.Retired, retiredToPB(r))
		}
		m.Command = &pb.Command_ConfirmRetired{ConfirmRetired: confirm}
	case RemoveNode:
		m.Command = &pb.Command_RemoveNode{RemoveNode: &pb.RemoveNode{
			Store: idBytes(c.Store), Process: idBytes(c.Process), AcceptLoss: c.AcceptLoss,
		}}
	case PutAccess:
		m.Command = &pb.Command_PutAccess{PutAccess: &pb.PutAccess{Entry: accessToPB(&c.Entry), Before: idBytes(c.Before), Token: idBytes(c.Token)}}
	case DrainNode:
		m.Command = &pb.Command_DrainNode{DrainNode: &pb.DrainNode{Store: idBytes(c.Store), Drain: c.Drain}}
	case Rebalance:
		m.Command = &pb.Command_Rebalance{Rebalance: &pb.Rebalance{Before: uint64(c.Before)}}
	case NoteWritten:
		note := &pb.NoteWritten{}
		for _, w := range c.Stores {
			note.Stores = append(note.Stores, &pb.Written{Store: idBytes(w.Store), Rounds: w.Rounds})
		}
		m.Command = &pb.Command_NoteWritten{NoteWritten: note}
	case FoundCluster:
		m.Command = &pb.Command_FoundCluster{FoundCluster: &pb.FoundCluster{Id: idBytes(c.ID)}}
	case PutNode:
		m.Command = &pb.Command_PutNode{PutNode: &pb.PutNode{
			Node: nodeToPB(&c.Node), Before: idBytes(c.Before), Replaces: idBytes(c.Replaces),
		}}
	case AddVnodes:
		m.Command = &pb.Command_AddVnodes{AddVnodes: &pb.AddVnodes{Vnodes: numbers[uint32](c.Vnodes)}}
	case SplitVnode:
		m.Command = &pb.Command_SplitVnode{SplitVnode: &pb.SplitVnode{Child: uint32(c.Child)}}
	case SkipEpochs:
		m.Command = &pb.Command_SkipEpochs{SkipEpochs: &pb.SkipEpochs{Topic: idBytes(c.Topic), Token: idBytes(c.Token)}}
	case NoteTimes:
		m.Command = &pb.Command_NoteTimes{NoteTimes: noteTimesToPB(c)}
	case rewriteCommand:
		c.encode(m)
	case NoteKafkaTxns:
		m.Command = &pb.Command_NoteKafkaTxns{NoteKafkaTxns: &pb.NoteKafkaTxns{Topic: idBytes(c.Topic)}}
	case PutSite:
		m.Command = &pb.Command_PutSite{PutSite: &pb.PutSite{Site: siteToPB(c.Site), Before: idBytes(c.Before)}}
	case NoteWriteMode:
		m.Command = &pb.Command_NoteWriteMode{NoteWriteMode: &pb.NoteWriteMode{Vnode: uint32(c.Vnode), Mode: uint64(c.Mode)}}
	case PinLevel:
		m.Command = &pb.Command_PinLevel{PinLevel: &pb.PinLevel{Level: uint32(c.Level)}}
	case ForgetNode:
		m.Command = &pb.Command_ForgetNode{ForgetNode: &pb.ForgetNode{Store: idBytes(c.Store)}}
	case NoteLoss:
		m.Command = &pb.Command_NoteLoss{NoteLoss: &pb.NoteLoss{Vnode: uint32(c.Vnode), Before: c.Before, Loss: lossToPB(c.Loss)}}
	case PutBucket:
		m.Command = &pb.Command_PutBucket{PutBucket: &pb.PutBucket{Bucket: bucketToPB(&c.Bucket), Before: idBytes(c.Before)}}
	case BeginUpload:
		m.Command = &pb.Command_BeginUpload{BeginUpload: &pb.BeginUpload{
			Topic: idBytes(c.Topic), Range: uint64(c.Range), Object: objectIDToPB(c.Object), Before: idBytes(c.Before),
		}}
	case CommitUpload:
		m.Command = &pb.Command_CommitUpload{CommitUpload: &pb.CommitUpload{
			Topic: idBytes(c.Topic), Range: uint64(c.Range), Object: objectToPB(&c.Object),
		}}
	case ReleaseReplicas:
		m.Command = &pb.Command_ReleaseReplicas{ReleaseReplicas: &pb.ReleaseReplicas{
			Topic: idBytes(c.Topic), TopicVersion: c.TopicVersion, Range: uint64(c.Range), Object: objectIDToPB(c.Object),
		}}
	case DateObjects:
		m.Command = &pb.Command_DateObjects{DateObjects: &pb.DateObjects{
			Vnode: uint32(c.Vnode), NowUs: int64(c.Now), Objects: objectIDsToPB(c.Objects),
		}}
	case ForgetObjects:
		m.Command = &pb.Command_ForgetObjects{ForgetObjects: &pb.ForgetObjects{Vnode: uint32(c.Vnode), Objects: objectIDsToPB(c.Objects)}}
	default:
		return nil, fmt.Errorf("%w: unknown command type %T", ErrMalformed, c)
	}
	return m, nil
}

func commandFromPB(m *pb.Command) (Command, error) {
	var d decoder
	var c Command
	switch m := m.Command.(type) {
	case *pb.Command_CreateTopic:
		m2 := m.CreateTopic
		c = CreateTopic{
			ID: d.id(m2.Id), Name: nameFromPB(m2.Name), Type: TopicType(m2.Type), Settings: settingsFromPB(m2.Settings),
			Created: ident.Timestamp(m2.CreatedUs), Owner: d.owner(m2.Owner), Deletions: m2.Deletions,
			Replicas: d.stores(m2.Replicas), OwnEpochs: m2.OwnEpochs, AnyNamespace: m2.AnyNamespace,
			SkippedEpochs: ident.Epoch(m2.SkippedEpochs), Layout: Layout{d.placements(m2.Placements), m2.PlacementOf},
			Starts: PartitionStarts{m2.PartitionPositions, m2.PartitionOffsets},
		}
	case *pb.Command_AlterTopic:
		m2 := m.AlterTopic
		c = AlterTopic{
			Topic: d.id(m2.Topic), Version: m2.Version, Token: d.id(m2.Token), Settings: settingsFromPB(m2.Settings),
		}
	case *pb.Command_DeleteTopic:
		m2 := m.DeleteTopic
		c = DeleteTopic{Topic: d.id(m2.Topic), Deleted: ident.Timestamp(m2.DeletedUs), TombstoneSeconds: m2.TombstoneSeconds}
	case *pb.Command_Grant:
		m2 := m.Grant
		c = Grant{
			Topic: d.id(m2.Topic), Range: ident.RangeID(m2.Range), Epoch: ident.Epoch(m2.Epoch), Version: m2.Version,
			Open: ident.SegmentID(m2.Open), Seal: sealFromPB(m2.Seal), Owner: d.owner(m2.Owner), Replicas: d.stores(m2.Replicas),
		}
	case *pb.Command_Roll:
		m2 := m.Roll
		c = Roll{
			Topic: d.id(m2.Topic), Range: ident.RangeID(m2.Range), Epoch: ident.Epoch(m2.Epoch), Version: m2.Version,
			Open: ident.SegmentID(m2.Open), Seal: sealFromPB(m2.Seal), Replicas: d.stores(m2.Replicas),
		}
	case *pb.Command_Split:
		c = Split{
			Topic: d.id(m.Split.Topic), Ending: endingFromPB(m.Split.Ending), At: ident.Position(m.Split.At),
			Below: d.stores(m.Split.Below), Above: d.stores(m.Split.Above), ByLoad: m.Split.ByLoad, Partitions: m.Split.Partitions,
		}
	case *pb.Command_Merge:
		c = Merge{
			Topic: d.id(m.Merge.Topic), Left: endingFromPB(m.Merge.Left), Right: endingFromPB(m.Merge.Right),
			Replicas: d.stores(m.Merge.Replicas),
		}
	case *pb.Command_OpenSession:
		c = OpenSession{Topic: d.id(m.OpenSession.Topic), Sessions: m.OpenSession.Sessions}
	case *pb.Command_AssignReplicas:
		m2 := m.AssignReplicas
		c = AssignReplicas{
			Topic: d.id(m2.Topic), Range: ident.RangeID(m2.Range), Segment: ident.SegmentID(m2.Segment),
			Before: d.stores(m2.Before), After: d.stores(m2.After),
		}
	case *pb.Command_PutAccess:
		c = PutAccess{Entry: accessFromPB(m.PutAccess.Entry), Before: d.id(m.PutAccess.Before), Token: d.id(m.PutAccess.Token)}
	case *pb.Command_DrainNode:
		c = DrainNode{Store: d.id(m.DrainNode.Store), Drain: m.DrainNode.Drain}
	case *pb.Command_Rebalance:
		c = Rebalance{ident.SegmentID(m.Rebalance.Before)}
	case *pb.Command_NoteWritten:
		note := NoteWritten{}
		for _, w := range m.NoteWritten.Stores {
			note.Stores = append(note.Stores, Written{d.id(w.Store), w.Rounds})
		}
		c = note
	case *pb.Command_RemoveNode:
		c = RemoveNode{Store: d.id(m.RemoveNode.Store), Process: d.id(m.RemoveNode.Process), AcceptLoss: m.RemoveNode.AcceptLoss}
	case *pb.Command_Trim:
		m2 := m.Trim
		c = Trim{
			Topic: d.id(m2.Topic), TopicVersion: m2.TopicVersion, Range: ident.RangeID(m2.Range),
			Through: ident.SegmentID(m2.Through),
		}
	case *pb.Command_RaiseFloors:
		raise := RaiseFloors{Topic: d.id(m.RaiseFloors.Topic)}
		for _, f := range m.RaiseFloors.Floors {
			raise.Floors = append(raise.Floors, RangeFloor{ident.RangeID(f.Range), Floor{ident.Offset(f.Offset), f.UserBefore}})
		}
		c = raise
	case *pb.Command_ConfirmRetired:
		var confirm ConfirmRetired
		for _, r := range m.ConfirmRetired.Retired {
			confirm.Retired = append(confirm.Retired, d.retired(r))
		}
		c = confirm
	case *pb.Command_FoundCluster:
		c = FoundCluster{ID: d.id(m.FoundCluster.Id)}
	case *pb.Command_PutNode:
		c = PutNode{Node: *d.node(m.PutNode.Node), Before: d.id(m.PutNode.Before), Replaces: d.id(m.PutNode.Replaces)}
	case *pb.Command_AddVnodes:
		c = AddVnodes{Vnodes: numbers[Vnode](m.AddVnodes.Vnodes)}
	case *pb.Command_SplitVnode:
		c = SplitVnode{Child: Vnode(m.SplitVnode.Child)}
	case *pb.Command_NoteTimes:
		c = d.noteTimes(m.NoteTimes)
	case *pb.Command_SkipEpochs:
		c = SkipEpochs{Topic: d.id(m.SkipEpochs.Topic), Token: d.id(m.SkipEpochs.Token)}
	case *pb.Command_NoteKafkaTxns:
		c = NoteKafkaTxns{d.id(m.NoteKafkaTxns.Topic)}
	case *pb.Command_PutSite:
		c = PutSite{d.site(m.PutSite.Site), d.id(m.PutSite.Before)}
	case *pb.Command_NoteWriteMode:
		c = NoteWriteMode{Vnode(m.NoteWriteMode.Vnode), WriteMode(m.NoteWriteMode.Mode)}
	case *pb.Command_PinLevel:
		c = PinLevel{Level: feature.Level(m.PinLevel.Level)}
	case *pb.Command_ForgetNode:
		c = ForgetNode{Store: d.id(m.ForgetNode.Store)}
	case *pb.Command_NoteLoss:
		c = NoteLoss{Vnode: Vnode(m.NoteLoss.Vnode), Before: m.NoteLoss.Before, Loss: d.loss(m.NoteLoss.Loss)}
	case *pb.Command_PutBucket:
		c = PutBucket{Bucket: d.bucket(m.PutBucket.Bucket), Before: d.id(m.PutBucket.Before)}
	case *pb.Command_BeginUpload:
		m2 := m.BeginUpload
		c = BeginUpload{Topic: d.id(m2.Topic), Range: ident.RangeID(m2.Range), Object: d.objectID(m2.Object), Before: d.id(m2.Before)}
	case *pb.Command_CommitUpload:
		m2 := m.CommitUpload
		c = CommitUpload{Topic: d.id(m2.Topic), Range: ident.RangeID(m2.Range), Object: d.object(m2.Object)}
	case *pb.Command_ReleaseReplicas:
		m2 := m.ReleaseReplicas
		c = ReleaseReplicas{
			Topic: d.id(m2.Topic), TopicVersion: m2.TopicVersion, Range: ident.RangeID(m2.Range), Object: d.objectID(m2.Object),
		}
	case *pb.Command_DateObjects:
		m2 := m.DateObjects
		c = DateObjects{Vnode: Vnode(m2.Vnode), Now: ident.Timestamp(m2.NowUs), Objects: d.objectIDs(m2.Objects)}
	case *pb.Command_ForgetObjects:
		c = ForgetObjects{Vnode: Vnode(m.ForgetObjects.Vnode), Objects: d.objectIDs(m.ForgetObjects.Objects)}
	default:
		if c = d.rewriteCommand(m); c == nil {
			return nil, errors.New("unknown command kind")
		}
	}
	return c, d.err
}
