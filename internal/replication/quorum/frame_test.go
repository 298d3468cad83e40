package quorum

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

var update = flag.Bool("update", false, "rewrite the golden file of the current version")

// frameMessages returns a typical message of each kind, followed by one with every field set.
func frameMessages() (names []string, all []Message) {
	a, b, c := ident.StoreID{1, 15: 1}, ident.StoreID{2, 15: 1}, ident.StoreID{3, 15: 1}
	writer := catalog.Owner{Store: a, Process: ident.Incarnation{1, 15: 9}}
	next := catalog.Owner{Store: b, Process: ident.Incarnation{2, 15: 9}}
	seg := Segment{Writer: writer, NotBefore: 1_790_000_000_000_000, OpenSegment: catalog.OpenSegment{
		ID: 300, Epoch: 4, Base: 5_000_000_000, UserBefore: 4_999_990_000, Chain: 0x0123456789abcdef,
	}}
	seg.Replicas = []ident.StoreID{a, b, c}
	tail := Tail{End: 5_000_000_100, Users: 99, Bytes: 12_000, Chain: 0xfedcba9876543210, LastTime: 1_790_000_000_500_000}
	add := func(name string, m Message) {
		m.Range, m.Epoch, m.Seq = 70, 4, 1000
		names, all = append(names, name), append(all, m)
	}
	answer := func(k Kind, from ident.StoreID) Message {
		m := Message{Kind: k, From: from, To: a, Owner: writer, Promise: 4, By: next.Process, Tail: tail, Next: tail.End}
		m.Segment.ID = seg.ID
		return m
	}
	add("append", Message{
		Kind: Append, From: a, To: b, Owner: writer, Segment: seg, At: 5_000_000_100, Chain: tail.Chain, Commit: 5_000_000_090,
		Confirm: 12, Batches: [][]byte{[]byte("one"), []byte("and two")},
	})
	add("heartbeat", Message{Kind: Append, From: a, To: b, Owner: writer, Segment: seg, At: 5_000_000_100, Chain: tail.Chain, Commit: 5_000_000_100})
	appended := answer(Appended, b)
	appended.Commit, appended.Confirm = 5_000_000_090, 12
	add("appended", appended)
	gap := answer(Appended, b)
	gap.Rejection = Gap
	add("gap", gap)
	add("fence", Message{Kind: Fence, From: b, To: c, Owner: next, Segment: seg, Holder: writer})
	add("fenced", answer(Fenced, c))
	fetch := Message{Kind: Fetch, From: b, To: c, Owner: next, At: 5_000_000_050}
	fetch.Segment.ID = seg.ID
	add("fetch", fetch)
	fetched := answer(Fetched, c)
	fetched.At, fetched.Batches = 5_000_000_050, [][]byte{[]byte("batch")}
	add("fetched", fetched)
	seal := catalog.Seal{End: tail.End, Digest: tail.Chain, Users: tail.Users, Bytes: tail.Bytes, LastTime: tail.LastTime}
	add("seal", Message{Kind: Seal, From: a, To: c, Owner: writer, Segment: seg, Seal: seal})
	add("sealed", answer(Sealed, c))
	full := answer(Sealed, c)
	full.Segment, full.At, full.Chain, full.Commit, full.Confirm = seg, 5_000_000_001, 1, 2, 3
	full.Segment.Replicas = []ident.StoreID{a, {}, c, b}
	full.Batches, full.Holder, full.Seal, full.Rejection = [][]byte{{0}}, next, seal, Full
	add("everything", full)
	full.Priority = batch.Freeing
	add("priority", full)
	return names, all
}

// The encoding of a released frame version must never change.
func TestGoldenMessages(t *testing.T) {
	path := fmt.Sprintf("testdata/messages-v%d.txt", FrameVersion)
	names, all := frameMessages()
	var now strings.Builder
	for i, m := range all {
		fmt.Fprintf(&now, "%s %x\n", names[i], AppendMessage(nil, &m))
	}
	if *update {
		if err := os.WriteFile(path, []byte(now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil || string(golden) != now.String() {
		t.Errorf("%v: message encoding differs from the version %d golden file:\n%s", err, FrameVersion, &now)
	}
	for i, line := range strings.Split(strings.TrimSpace(string(golden)), "\n") {
		_, digits, _ := strings.Cut(line, " ")
		b, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatal(err)
		}
		if m, err := DecodeMessage(b, bytes.Join(all[i].Batches, nil)); err != nil || !reflect.DeepEqual(m, all[i]) {
			t.Errorf("%s reads as %+v, %v", names[i], m, err)
		}
	}
}

// The last golden message must set every field, so that a new field cannot be left out of the encoding.
func TestGoldenMessagesCoverAllFields(t *testing.T) {
	_, all := frameMessages()
	var check func(name string, v reflect.Value)
	check = func(name string, v reflect.Value) {
		if v.Kind() == reflect.Struct {
			for i := range v.NumField() {
				check(name+"."+v.Type().Field(i).Name, v.Field(i))
			}
		} else if v.IsZero() && name != "Message.Segment.OpenSegment.Store" { // superseded by Replicas
			t.Errorf("no test message sets %s", name)
		}
	}
	check("Message", reflect.ValueOf(all[len(all)-1]))
}

func TestAppendHeaderIsSmall(t *testing.T) {
	names, all := frameMessages()
	for i, m := range all[:3] {
		n := len(AppendMessage(nil, &m))
		t.Logf("%s: %d bytes", names[i], n)
		if n > 128 {
			t.Errorf("%s has %d bytes without its batches", names[i], n)
		}
	}
}

func TestMalformedMessagesAreRejected(t *testing.T) {
	_, all := frameMessages()
	body, payload := AppendMessage(nil, &all[0]), bytes.Join(all[0].Batches, nil)
	for at := range body {
		if _, err := DecodeMessage(body[:at], payload); status.CodeOf(err) != status.ProtocolViolation {
			t.Errorf("truncated at %d: %v", at, err)
		}
	}
	for name, p := range map[string][]byte{"less": payload[1:], "more": append(payload, 0), "none": nil} {
		if _, err := DecodeMessage(body, p); status.CodeOf(err) != status.ProtocolViolation {
			t.Errorf("%s of the payload: %v", name, err)
		}
	}
	body[0]++
	if _, err := DecodeMessage(body, payload); status.CodeOf(err) != status.VersionMismatch {
		t.Errorf("the next version: %v", err)
	}
}

// FuzzDecodeMessage checks that any input is either rejected with a known code or is the canonical encoding of
// its message.
func FuzzDecodeMessage(f *testing.F) {
	_, all := frameMessages()
	for _, m := range all {
		f.Add(AppendMessage(nil, &m), bytes.Join(m.Batches, nil))
	}
	f.Fuzz(func(t *testing.T, body, payload []byte) {
		m, err := DecodeMessage(body, payload)
		if err != nil {
			if code := status.CodeOf(err); code != status.ProtocolViolation && code != status.VersionMismatch {
				t.Fatalf("code %s: %v", code, err)
			}
			return
		}
		if again := AppendMessage(nil, &m); !bytes.Equal(again, body) || !bytes.Equal(bytes.Join(m.Batches, nil), payload) {
			t.Fatalf("%+v is encoded as %x, not %x", m, again, body)
		}
	})
}
