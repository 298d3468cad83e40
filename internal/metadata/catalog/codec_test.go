package catalog

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
	"github.com/quirelog/quire/status"
)

// commands returns one command of each kind, with every field set.
func commands() []Command {
	settings := Settings{
		Ack: AckPrimary, Fsync: Fsync(250_000_000), Replicas: 3, Spread: "rack", SpreadMin: 2, SpreadSoft: true, SegmentBytes: 64 << 20, SegmentAge: 600_000_000_000,
		RetentionBytes: 1 << 30, RetentionAge: 7 * day, MaxValueBytes: 64 << 10, MaxRanges: 4096,
		KeyIndex: true, DuplicateWindow: 300_000_000_000, SplitRate: 1 << 20, SplitBytes: 1 << 30,
	}
	seal := Seal{End: 300, Digest: 0xd1d2d3d4d5d6d7d8, Users: 99, Bytes: 1 << 20, LastTime: 1_700_000_000_000_000}
	slots := []ident.StoreID{store1, {}, store2}
	return []Command{
		CreateTopic{
			ID: identity(1), Name: orders, Type: Log, Settings: settings, Created: 1_700_000_000_000_000,
			Owner: process1, Deletions: 5, Replicas: slots, OwnEpochs: true, AnyNamespace: true,
		},
		AlterTopic{Topic: identity(1), Version: 6, Token: identity(0xee), Settings: settings},
		DeleteTopic{Topic: identity(1), Deleted: 1_700_000_000_000_001},
		Grant{Topic: identity(1), Range: 2, Epoch: 3, Version: 4, Open: 5, Seal: seal, Owner: process3, Replicas: slots[:1]},
		Roll{Topic: identity(1), Range: 2, Epoch: 3, Version: 4, Open: 5, Seal: seal, Replicas: slots},
		Trim{Topic: identity(1), TopicVersion: 2, Range: 3, Through: 4},
		Split{
			Topic: identity(1), Ending: Ending{Range: 2, Epoch: 3, Version: 4, Open: 5, Seal: seal}, At: 0x8000_0000_0000_0001,
			Below: slots, Above: slots[:2], ByLoad: true,
		},
		Merge{
			Topic: identity(1), Left: Ending{Range: 2, Epoch: 3, Version: 4, Open: 5, Seal: seal},
			Right: Ending{Range: 6, Epoch: 7, Version: 8, Open: 9, Seal: EmptySeal(OpenSegment{Base: 7})}, Replicas: slots,
		},
		ConfirmRetired{[]Retired{{7, identity(1), store1}, {9, identity(2), store2}}},
		OpenSession{Topic: identity(1), Sessions: 7},
		FoundCluster{ID: identity(0xc1)},
		PutNode{
			Node: Node{
				Store: store1, Process: identity(2), Name: "n1", Peer: "10.0.0.1:4601", Listen: "[::1]:4600", HTTP: "quire.example:4680",
				Attrs: map[string]string{"zone": "a", "rack": "7"}, Joined: 1_700_000_000_000_002,
			},
			Before: identity(3), Replaces: store2,
		},
		AssignReplicas{Topic: identity(1), Range: 2, Segment: 3, Before: slots, After: slots[:1]},
		RemoveNode{Store: store1, Process: identity(3), AcceptLoss: true},
		DrainNode{Store: store1, Drain: true},
		Rebalance{Before: 9},
		NoteWritten{Stores: []Written{{store1, 1000}}},
		PutAccess{Entry: Access{Name: "identity/shop", Value: []byte("{}")}, Before: identity(7), Token: identity(8)},
		AddVnodes{Vnodes: []Vnode{1, 3}},
		SplitVnode{Child: 3},
		NoteLoss{Vnode: 3, Before: 2, Loss: Loss{Store: store1, Process: identity(3), Accepted: true, Heir: store2}},
		RaiseFloors{Topic: identity(1), Floors: []RangeFloor{{2, Floor{150, 148}}, {3, Floor{7, 7}}}},
		AlterTopic{Topic: identity(1), Version: 7, Token: identity(0xef), Settings: tieredSettings()},
		PutBucket{Bucket: exampleBucket(), Before: identity(7)},
		BeginUpload{Topic: identity(1), Range: 2, Object: attempt(3, 0xa1), Before: identity(0xa0)},
		CommitUpload{Topic: identity(1), Range: 2, Object: Object{ObjectID: attempt(3, 0xa1), Size: 5000, IndexAt: 4000}},
		ReleaseReplicas{Topic: identity(1), TopicVersion: 4, Range: 2, Object: attempt(3, 0xa1)},
		DateObjects{Vnode: 3, Now: 1_700_000_000_000_003, Objects: []ObjectID{attempt(3, 0xa0), attempt(4, 0xa2)}},
		ForgetObjects{Vnode: 3, Objects: []ObjectID{attempt(3, 0xa0)}},
		ForgetNode{Store: store1},
		createEvictingCache(),
		createKafkaTopic(),
		NoteTimes{identity(1), []SegmentTimes{{2, 3, []TimeBlock{{150, NoTime}, {200, -1000}, {300, 1_700_000_000_000_000}}}, {4, 5, []TimeBlock{{7, UnknownTime}}}}},
		Split{Topic: identity(1), Ending: Ending{Range: 2, Epoch: 3, Version: 4, Open: 5, Seal: seal}, At: 9, Partitions: 4},
		BeginReplace{Topic: identity(1), Range: 2, Replacements: 3, Base: 4, End: 300, Replicas: slots, Token: identity(5)},
		CommitReplace{Topic: identity(1), TopicVersion: 2, Range: 3, Segment: 4, Floor: 5, Seal: seal, Lost: 6},
		AbortReplace{identity(1), 2, 3},
		NoteCompaction{identity(1), 2, Compaction{Clean: 3}, Compaction{9, true, 5, 6}},
		EraseKeys{identity(1), 2, identity(3), 4, []KeyDigest{DigestKey(identity(1), []byte("ann"))}},
		NoteSwept{identity(1), 2, 3, 4},
		ClearErasures{identity(1), 2, 3},
		FinishErasures{identity(1), 2},
		PutSite{Site{1, 2, true, true, "name", identity(3), true, identity(4)}, identity(5)},
		NoteWriteMode{1, 2},
	}
}

func createEvictingCache() CreateTopic {
	c := createOrders(identity(0xcc))
	c.Name.Topic, c.Type, c.Settings.CompactAfter, c.Settings.Evict = "sessions", Cache, time.Hour, true
	return c
}

func encode(t testing.TB, c Command) []byte {
	t.Helper()
	b, err := MarshalCommand(c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestCommandRoundTrip(t *testing.T) {
	for _, c := range append(commands(), ConfirmRetired{}, DeleteTopic{}, Roll{}) {
		back, err := UnmarshalCommand(encode(t, c))
		if err != nil || !reflect.DeepEqual(back, c) {
			t.Errorf("%+v decodes as %+v, %v", c, back, err)
		}
	}
}

func TestMarshalRejectsUnrepresentableCommands(t *testing.T) {
	lossy := DefaultSettings()
	lossy.SegmentAge++
	for _, c := range []Command{
		CreateTopic{ID: identity(1), Settings: lossy},
		AlterTopic{Topic: identity(1), Settings: lossy},
		nil,
	} {
		if b, err := MarshalCommand(c); err == nil {
			t.Errorf("MarshalCommand(%+v) = %x, want an error", c, b)
		}
	}
}

func TestUnmarshalRejectsInvalidCommands(t *testing.T) {
	good := encode(t, commands()[0])
	newer := &pb.Command{Version: CommandVersion + 1, Command: &pb.Command_Trim{Trim: &pb.Trim{}}}
	noKind := &pb.Command{Version: CommandVersion}
	noVersion := &pb.Command{Command: &pb.Command_Trim{Trim: &pb.Trim{}}}
	shortID := &pb.Command{Version: CommandVersion, Command: &pb.Command_Trim{Trim: &pb.Trim{Topic: []byte("short")}}}
	zeroID := &pb.Command{
		Version: CommandVersion, Command: &pb.Command_Trim{Trim: &pb.Trim{Topic: make([]byte, 16)}},
	}
	wide := &pb.Command{Version: CommandVersion, Command: &pb.Command_AlterTopic{AlterTopic: &pb.AlterTopic{
		Settings: &pb.Settings{
			Ack: pb.Ack_ACK_QUORUM, Fsync: pb.Fsync_FSYNC_ALWAYS, Replicas: 256 + 3, SegmentBytes: 1 << 20,
			SegmentAgeMs: 1000, MaxValueBytes: 1,
		},
	}}}
	bytesOf := func(m *pb.Command) []byte {
		b, err := m.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, tc := range []struct {
		name string
		b    []byte
		says string
		code status.Code
	}{
		{"nothing", nil, "has no version", status.DataCorrupt},
		{"newer", bytesOf(newer), "catalog command has version 12, but this program supports up to version 11", status.DataNewer},
		{"no version", bytesOf(noVersion), "has no version", status.DataCorrupt},
		{"no kind", bytesOf(noKind), "unknown command kind", status.DataCorrupt},
		{"unknown kind", withField99(bytesOf(noKind)), "unknown command kind", status.DataCorrupt},
		{"unknown field", withField99(good), "unknown fields", status.DataCorrupt},
		{"short id", bytesOf(shortID), "invalid ID length of 5 bytes", status.DataCorrupt},
		{"long zero", bytesOf(zeroID), "canonical", status.DataCorrupt},
		{"wide number", bytesOf(wide), "canonical", status.DataCorrupt},
		{"truncated", good[:len(good)-1], "EOF", status.DataCorrupt},
		{"garbage", []byte("GET / HTTP/1.1\r\n"), "catalog command", status.DataCorrupt},
		{"huge", make([]byte, MaxCommand+1), "exceeds the limit of 65536", status.DataCorrupt},
	} {
		c, err := UnmarshalCommand(tc.b)
		if status.CodeOf(err) != tc.code || !strings.Contains(message(err), tc.says) || c != nil {
			t.Errorf("%s: %+v, %v; want code %s and %q", tc.name, c, err, tc.code, tc.says)
		}
	}
}

// withField99 appends an unknown protobuf field to an encoded message.
func withField99(b []byte) []byte {
	b = protowire.AppendTag(slices.Clone(b), 99, protowire.VarintType)
	return protowire.AppendVarint(b, 1)
}

func TestSnapshotRoundTrip(t *testing.T) {
	for name, s := range map[string]*State{"empty": New(), "example": example(t), "many chunks": manySegments(t)} {
		chunks := snapshot(s)
		loaded, err := load(chunks)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if !slices.EqualFunc(chunks, snapshot(loaded), slices.Equal) {
			t.Errorf("%s: snapshot differs after loading", name)
		}
		for _, want := range s.ordered {
			got, ok := loaded.Lookup(want.Name)
			if !ok || !reflect.DeepEqual(deepCopy(got), deepCopy(want)) {
				t.Errorf("%s: topic %s loaded as %+v", name, want.Name, got)
			}
		}
	}
}

// manySegments returns a state whose snapshot spans several chunks.
func manySegments(t testing.TB) *State {
	s := New()
	res, err := s.Apply(createOrders(identity(1)))
	for n := uint64(1); n <= 10_000 && err == nil; n++ {
		res, err = s.Apply(Roll{
			Topic: identity(1), Range: 1, Epoch: 1, Version: n, Open: res.Opened.ID,
			Seal: Seal{End: ident.Offset(n * 1000), Digest: n, Users: 1000, Bytes: 1 << 30, LastTime: ident.Timestamp(n)},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSnapshotChunksAreBounded(t *testing.T) {
	chunks := snapshot(manySegments(t))
	if len(chunks) < 4 {
		t.Errorf("%d chunks", len(chunks))
	}
	for i, c := range chunks {
		if len(c) > MaxChunk || i < len(chunks)-2 && len(c) < MaxChunk/2 {
			t.Errorf("chunk %d of %d has %d bytes", i, len(chunks), len(c))
		}
	}
}

func TestSnapshotIgnoresLaterCommands(t *testing.T) {
	s := example(t)
	before := snapshot(s)
	late := s.Snapshot()
	for _, c := range []Command{
		DeleteTopic{Topic: identity(3), Deleted: 1},
		ConfirmRetired{s.RetiredOn(store1)},
		Roll{
			Topic: identity(1), Range: 1, Epoch: 2, Version: 5, Open: 5,
			Seal: Seal{End: 400, Digest: 1, Users: 1, LastTime: 1 << 40},
		},
		CreateTopic{
			ID: identity(9), Name: Name{"default", "default", "a"}, Type: Log, Settings: DefaultSettings(),
			Owner: process1, Deletions: 1,
		},
	} {
		apply(t, s, c)
	}
	if !slices.EqualFunc(before, slices.Collect(late), slices.Equal) {
		t.Error("snapshot changed between its creation and iteration")
	}
	if slices.EqualFunc(before, snapshot(s), slices.Equal) {
		t.Error("the commands changed nothing")
	}
}

func TestSnapshotIterationCanStopEarly(t *testing.T) {
	n := 0
	for range manySegments(t).Snapshot() {
		if n++; n == 2 {
			break
		}
	}
	if n != 2 {
		t.Errorf("%d chunks", n)
	}
}
