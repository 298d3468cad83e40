package archive

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

var update = flag.Bool("update", false, "write the golden file of today's version, if there is none")

const golden = "testdata/manifest-v1.txt"

// example returns the contents of the golden file.
func example(t testing.TB) (Summary, *catalog.State) {
	t.Helper()
	state := catalog.New()
	store := ident.StoreID{1}
	if _, err := state.Apply(catalog.CreateTopic{
		ID: ident.TopicID{2}, Name: catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: "orders"},
		Type: catalog.Log, Settings: catalog.DefaultSettings(), Created: 1, Owner: catalog.Owner{Store: store, Process: ident.Incarnation{3}},
	}); err != nil {
		t.Fatal(err)
	}
	if err := state.End(ident.TopicID{2}, 1, catalog.Seal{End: 5, Digest: 7, Users: 4, Bytes: 99, LastTime: 2}); err != nil {
		t.Fatal(err)
	}
	at := time.Date(2027, 1, 31, 2, 0, 0, 0, time.UTC)
	return Summary{
		Began: at, Ended: at.Add(time.Second), Stores: []string{store.String()}, Topics: 1, Segments: 1, Records: 4, Bytes: 99,
		Lost: []Lost{{Topic: "orders", Segment: 1, End: 3, Digest: 1 << 63, Records: 2}},
	}, state
}

// The golden file holds the bytes that the first version wrote.
func TestFirstManifestFormatStaysReadable(t *testing.T) {
	about, state := example(t)
	now, err := encodeManifest(&about, state)
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if _, err := os.Stat(golden); err == nil {
			t.Fatalf("golden file %s exists and must not be overwritten", golden)
		}
		if err := os.WriteFile(golden, []byte(hex.EncodeToString(now)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	old, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	got, loaded, err := decodeManifest(old)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(about, got); diff != "" {
		t.Error(diff)
	}
	if again, err := encodeManifest(&got, loaded); err != nil || string(again) != string(now) {
		t.Errorf("manifest does not round-trip: %v", err)
	}
	newer := append([]byte(nil), old...)
	newer[4] = versionPieces + 1
	if _, _, err := decodeManifest(newer); status.CodeOf(err) != status.DataNewer {
		t.Errorf("decoding a newer version = %v, want data_newer", err)
	}
}

// The golden file has a tenant, and a stand-in for the authority that is encrypted with the key of goldenSecret.
func TestManifestWithAccessStaysReadable(t *testing.T) {
	const path, goldenSecret = "testdata/manifest-v1-access.txt", "the backup key of the golden manifest"
	key, err := acl.DeriveBackupKey(goldenSecret)
	if err != nil {
		t.Fatal(err)
	}
	entries := []acl.Entry{
		{Name: "authority", Value: []byte("stand-in")}, {Name: acl.BackupKeyEntry, Value: key[:]}, {Name: "tenant/acme", Value: []byte(`{"v":1}`)},
	}
	about, state := example(t)
	page, _, err := acl.ExportAfter(entries, "", acl.Nonce{1})
	if err != nil {
		t.Fatal(err)
	}
	about.Access = &acl.Export{Pages: []acl.ExportPage{page}}
	if _, err := os.Stat(path); err != nil && *update {
		b, err := encodeManifest(&about, state)
		if err = errors.Join(err, os.WriteFile(path, []byte(hex.EncodeToString(b)+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := decodeManifest(b)
	if err != nil {
		t.Fatal(err)
	}
	decrypted, _, err := got.accessEntries(&key)
	if diff := cmp.Diff(about, got) + cmp.Diff(entries, decrypted); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

// examplePieces returns the contents of the golden file of version 2.
func examplePieces(t testing.TB) (Summary, *catalog.State) {
	about, state := example(t)
	about.Bucket, about.Lost = "s3://bucket/prefix", nil
	about.Pieces = map[ident.SegmentID][]piece{1: {
		{position{0, 0}, position{3, 1 << 63}, 2, 1, 60}, {position{3, 1 << 63}, position{5, 7}, 4, 2, 39},
	}}
	return about, state
}

func TestManifestWithPiecesStaysReadable(t *testing.T) {
	const path = "testdata/manifest-v2.txt"
	about, state := examplePieces(t)
	if _, err := os.Stat(path); err != nil && *update {
		b, err := encodeManifest(&about, state)
		if err = errors.Join(err, os.WriteFile(path, []byte(hex.EncodeToString(b)+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := decodeManifest(b)
	if diff := cmp.Diff(about, got, cmp.AllowUnexported(piece{}, position{})); err != nil || diff != "" || b[4] != versionPieces {
		t.Errorf("version %d, %v\n%s", b[4], err, diff)
	}
	const name = "0000000000000001/3-5-8000000000000000-0000000000000007-4-2-39"
	if id, p, ok := parsePieceName(name); !ok || id != 1 || p != about.Pieces[1][1] {
		t.Errorf("%s is piece %v of segment %v, %t", name, p, id, ok)
	}
}

// FuzzPieceName checks that a name is accepted only in its one canonical form.
func FuzzPieceName(f *testing.F) {
	f.Add("0000000000000001/3-5-8000000000000000-0000000000000007-4--2-39")
	f.Add("0000000000000001/5-3-8000000000000000-0000000000000007-4-2-39/../x")
	f.Fuzz(func(t *testing.T, name string) {
		id, p, ok := parsePieceName(name)
		if ok && (p.name(id) != name || p.size > maxPieceBytes || strings.Count(name, "/") != 1) {
			t.Errorf("accepted %q as %v", name, p)
		}
	})
}

// FuzzManifest checks that any input is either rejected or decodes to a consistent catalog.
func FuzzManifest(f *testing.F) {
	about, state := example(f)
	whole, err := encodeManifest(&about, state)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add(whole[:len(whole)/2])
	about, state = examplePieces(f)
	if whole, err = encodeManifest(&about, state); err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Fuzz(func(t *testing.T, b []byte) {
		if n := len(b) - 8; n >= 0 { // fix the checksum so that the rest is parsed
			b = binary.LittleEndian.AppendUint64(b[:n:n], xxh3.Hash(b[:n]))
		}
		about, state, err := decodeManifest(b)
		if err == nil { // errors are expected, panics are not
			for g := range allSegments(state) {
				_ = findPieces(&g.OpenSegment, about.stored(g.SealedSegment).pieces, func(position) bool { return true })
			}
			_, _, _ = about.accessEntries(nil)
			_, _, _ = about.accessEntries(&acl.BackupKey{})
		}
		if err == nil && state.Check() != nil {
			t.Error("decoded an inconsistent catalog")
		}
	})
}
