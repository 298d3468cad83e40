package peer

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

var update = flag.Bool("update", false, "write the golden file of the present version anew")

func frames() (names []string, all []frame) {
	add := func(name string, f frame) { names, all = append(names, name), append(all, f) }
	add("ping", frame{kind: ping})
	add("message", frame{kind: message, Message: Message{7, []byte("body"), []byte("payload")}})
	add("request", frame{kind: request, id: 1 << 40, Message: Message{Type: 255, Body: []byte("question")}})
	add("answer", frame{kind: response, id: 1 << 40, Message: Message{Payload: []byte("answer")}})
	add("refusal", frame{kind: rejection, id: 2, Message: Message{Body: []byte("\x0a\x08internal")}})
	return names, all
}

func (f *frame) encode() []byte { return append(f.appendHead(nil, len(f.Payload)), f.Payload...) }

// The wire format of a protocol version must never change.
func TestGoldenBytes(t *testing.T) {
	path := fmt.Sprintf("testdata/bytes-v%d.txt", Version)
	var now strings.Builder
	names, all := frames()
	for i, f := range all {
		fmt.Fprintf(&now, "%s %x\n", names[i], f.encode())
	}
	a := &hello{Remote: Remote{Store: ident.StoreID{1}, Process: ident.Incarnation{2}, Name: "a"}, cluster: cluster, nonce: [nonceSize]byte{3}}
	b := &hello{Remote: Remote{Store: ident.StoreID{4}, Process: ident.Incarnation{5}, Name: "b", Joining: true}, lane: Bulk, nonce: [nonceSize]byte{6}}
	fmt.Fprintf(&now, "dialed %x\ndialer %x\n", a.encode(), b.encode())
	for _, side := range []string{byDialer, byAcceptor} {
		fmt.Fprintf(&now, "proof %x\n", proof([]byte("secret"), side, a.encode(), b.encode(), nil))
	}
	if *update {
		if err := os.WriteFile(path, []byte(now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil || string(golden) != now.String() {
		t.Fatalf("%v: encoding differs from the version %d golden file:\n%s", err, Version, &now)
	}
	for i, line := range strings.Split(string(golden), "\n")[:len(all)+2] {
		_, digits, _ := strings.Cut(line, " ")
		raw, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatal(err)
		}
		if i < len(all) {
			if f, err := readFrame(bufio.NewReader(bytes.NewReader(raw))); err != nil || !reflect.DeepEqual(f, all[i]) {
				t.Errorf("%s reads as %+v, %v", names[i], f, err)
			}
		} else if h, _, err := readHello(bytes.NewReader(raw)); err != nil || *h != *[]*hello{a, b}[i-len(all)] {
			t.Errorf("hello %d reads as %+v, %v", i-len(all), h, err)
		}
	}
}

// FuzzReadFrame reads arbitrary bytes as a stream of frames. Every error must be a documented one, and every
// frame must re-encode to the bytes that it was read from.
func FuzzReadFrame(f *testing.F) {
	var stream []byte
	_, all := frames()
	for _, fr := range all {
		f.Add(fr.encode())
		stream = append(stream, fr.encode()...)
	}
	f.Add(stream)
	f.Fuzz(func(t *testing.T, stream []byte) {
		r := bufio.NewReader(bytes.NewReader(stream))
		for at := 0; ; {
			fr, err := readFrame(r)
			if err != nil {
				if whole := at == len(stream); whole != (err == io.EOF) ||
					!whole && err != io.ErrUnexpectedEOF && status.CodeOf(err) != status.ProtocolViolation {
					t.Fatalf("the stream ended at %d of %d with %v", at, len(stream), err)
				}
				return
			}
			b := fr.encode()
			if !bytes.Equal(b, stream[at:at+len(b)]) {
				t.Fatalf("frame %+v does not match its input bytes", fr)
			}
			at += len(b)
		}
	})
}
