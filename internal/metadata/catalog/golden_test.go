package catalog

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

var update = flag.Bool("update", false, "write the golden files of the present versions anew")

// A golden file has one line per command or chunk, with a label and the bytes. The files of a released version
// must never be regenerated, because they define what that version's data means.

func TestGoldenCommands(t *testing.T) {
	name := fmt.Sprintf("testdata/commands-v%d.txt", CommandVersion)
	var lines []string
	for _, c := range commands() {
		lines = append(lines, fmt.Sprintf("%s %x", strings.TrimPrefix(fmt.Sprintf("%T", c), "catalog."), encode(t, c)))
	}
	for i, b := range golden(t, name, lines) {
		c, err := UnmarshalCommand(b)
		if err != nil || !reflect.DeepEqual(c, commands()[i]) {
			t.Errorf("line %d of %s reads as %+v, %v", i+1, name, c, err)
		}
	}
}

func TestGoldenSnapshot(t *testing.T) {
	name := fmt.Sprintf("testdata/snapshot-v%d.txt", SnapshotVersion)
	want := example(t)
	apply(t, want, RaiseFloors{Topic: identity(1), Floors: []RangeFloor{{1, Floor{150, 148}}}})
	addObjects(t, want)
	apply(t, want, createEvictingCache())
	apply(t, want, createKafkaTopic())
	apply(t, want, addSealedPartition(t, want))
	addRewrites(t, want)
	var lines []string
	for i, b := range snapshot(want) {
		lines = append(lines, fmt.Sprintf("chunk-%d %x", i, b))
	}
	s, err := load(golden(t, name, lines))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(snapshot(s), snapshot(want), slices.Equal) {
		t.Errorf("%s decodes to a different state", name)
	}
}

// golden compares lines with a golden file and returns the file's decoded bytes.
func golden(t *testing.T, name string, lines []string) [][]byte {
	t.Helper()
	text := strings.Join(lines, "\n") + "\n"
	if *update {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if string(content) != text {
		t.Errorf("%s differs from the current encoding:\n%s", name, text)
	}
	return stored(t, name)
}

// All earlier format versions must stay readable. Version 1 had no splits or merges, version 2 no sessions,
// version 3 no replica slots or nodes, version 4 no zone settings, version 5 no duplicate window or per-topic
// epochs, version 6 only the default namespace, version 7 no floors, version 8 no bucket, version 9 no eviction,
// and version 10 no partitioner, Kafka configs or time summaries.
func TestEarlierCommandsAreRead(t *testing.T) {
	for version := uint32(1); version < CommandVersion; version++ {
		var then []Command
		for _, c := range commands() {
			if c := asOf(version, c); minCommandVersion(c) <= version {
				then = append(then, c)
			}
		}
		for i, b := range stored(t, fmt.Sprintf("testdata/commands-v%d.txt", version)) {
			if c, err := UnmarshalCommand(b); err != nil || !reflect.DeepEqual(c, then[i]) {
				t.Errorf("command %d of version %d reads as %+v, %v", i, version, c, err)
			}
		}
	}
}

// asOf returns c without the fields that the given format version lacks.
func asOf(version uint32, c Command) Command {
	if version >= 7 {
		return c
	}
	if create, ok := c.(CreateTopic); ok {
		create.AnyNamespace, create.Settings.SplitBytes = false, 64<<30
		c = create
	}
	if alter, ok := c.(AlterTopic); ok {
		alter.Settings.SplitBytes = 64 << 30
		c = alter
	}
	if version >= 6 {
		return c
	}
	slots := func(s []ident.StoreID) []ident.StoreID {
		if version < 4 {
			return nil
		}
		return s
	}
	settings := func(s Settings) Settings {
		s.DuplicateWindow, s.SplitRate = 2*time.Minute, 32<<20
		if version < 5 {
			s.Spread, s.SpreadMin, s.SpreadSoft = "zone", 0, false
		}
		s.KeyIndex = s.KeyIndex && version >= 4
		if version < 3 {
			s.MaxRanges = 512
		}
		return s
	}
	switch c := c.(type) {
	case CreateTopic:
		c.Settings, c.Replicas, c.OwnEpochs = settings(c.Settings), slots(c.Replicas), false
		return c
	case AlterTopic:
		c.Settings = settings(c.Settings)
		return c
	case Grant:
		c.Replicas = slots(c.Replicas)
		return c
	case Roll:
		c.Replicas = slots(c.Replicas)
		return c
	case Split:
		c.Below, c.Above, c.ByLoad = slots(c.Below), slots(c.Above), false
		return c
	case Merge:
		c.Replicas = slots(c.Replicas)
		return c
	}
	return c
}

func TestEarlierSnapshotsAreRead(t *testing.T) {
	want := New()
	for _, c := range []Command{
		createOrders(identity(1)),
		Roll{
			Topic: identity(1), Range: 1, Epoch: 1, Version: 1, Open: 1,
			Seal: Seal{End: 100, Digest: 7, Users: 90, Bytes: 5000, LastTime: 2_000_000},
		},
	} {
		apply(t, want, c)
	}
	got, err := load(slices.Collect(want.snapshot(1)))
	if err != nil || !slices.EqualFunc(snapshot(got), snapshot(want), slices.Equal) {
		t.Errorf("version 1 snapshot decodes to a different state: %v", err)
	}
	s, _, _ := splitOrders(t)
	if _, err := load(slices.Collect(s.snapshot(1))); err == nil {
		t.Error("version 1 snapshot with a split was accepted")
	}
	for version := uint32(2); version < SnapshotVersion; version++ {
		chunks := stored(t, fmt.Sprintf("testdata/snapshot-v%d.txt", version))
		got, err = load(chunks)
		// A snapshot is written in the oldest version that can represent it.
		if err != nil || !slices.EqualFunc(slices.Collect(got.snapshot(min(version, got.minVersion()))), chunks, slices.Equal) {
			t.Errorf("version %d snapshot decodes to a different state: %v", version, err)
		}
	}
	apply(t, s, OpenSession{Topic: identity(0xa1)})
	if _, err := load(slices.Collect(s.snapshot(2))); err == nil {
		t.Error("version 2 snapshot with sessions was accepted")
	}
	unspread := createOrders(identity(1))
	unspread.Settings.SpreadMin, unspread.Settings.SpreadSoft = 2, true
	s = New()
	apply(t, s, unspread)
	if _, err := load(slices.Collect(s.snapshot(4))); err == nil {
		t.Error("version 4 snapshot with zones was accepted")
	}
	for _, c := range []Command{
		FoundCluster{ID: identity(0xc1)},
		PutNode{Node: Node{Store: store1, Process: identity(2), Name: "n1"}},
		func() Command { c := createOrders(identity(1)); c.Replicas = []ident.StoreID{store1, {}}; return c }(),
	} {
		s := New()
		apply(t, s, c)
		if _, err := load(slices.Collect(s.snapshot(3))); err == nil {
			t.Errorf("version 3 snapshot was accepted after a %T", c)
		}
	}
}

// stored returns the decoded bytes of a golden file.
func stored(t *testing.T, name string) (all [][]byte) {
	t.Helper()
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(content)) {
		_, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
		b, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		all = append(all, b)
	}
	return all
}
