package cursors

import (
	"errors"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestDecodeRejectsChangedCharacter(t *testing.T) {
	token := golden().Encode()
	for i := range token {
		for c := range 256 {
			if byte(c) == token[i] {
				continue
			}
			changed := token[:i] + string([]byte{byte(c)}) + token[i+1:]
			if _, err := Decode(changed); !errors.Is(err, ErrMalformed) {
				t.Fatalf("character %d changed from %q to %#02x: %v", i, token[i], c, err)
			}
		}
	}
}

func TestDecodeRejectsTruncatedOrExtendedToken(t *testing.T) {
	token := golden().Encode()
	for i := range token {
		if _, err := Decode(token[:i]); !errors.Is(err, ErrMalformed) {
			t.Errorf("%d of %d characters: %v", i, len(token), err)
		}
	}
	for _, s := range []string{"\n", "\r", " ", "=", "A", "AA", "AAAA"} {
		for _, changed := range []string{token + s, s + token, token[:5] + s + token[5:]} {
			if _, err := Decode(changed); !errors.Is(err, ErrMalformed) {
				t.Errorf("%q: %v", changed, err)
			}
		}
	}
}

// reseal returns a token with a valid checksum for an arbitrary body.
func reseal(version byte, body []byte) string { return seal(append([]byte{version}, body...)) }

func TestDecodeRejectsNonCanonicalTokens(t *testing.T) {
	one := tile(nil, func(int) Place { return Place{Range: 1} })
	_, body, err := open(one.Encode())
	if err != nil {
		t.Fatal(err)
	}
	head, entry := body[:16:16], body[17:] // the entry count, 1, lies between them
	cat := slices.Concat[[]byte]
	ones := slices.Repeat([]byte{0xff}, 10)
	zeros := make([]byte, 5*(MaxEntries+1))
	for name, token := range map[string]string{
		"another version":               reseal(version2+1, body),
		"no entries":                    reseal(version2, cat(head, []byte{0})),
		"more entries than bytes":       reseal(version2, cat(head, []byte{0xff, 0xff, 3}, entry)),
		"too many entries":              reseal(version2, cat(head, []byte{0x81, 0x80, 4}, zeros)),
		"bytes behind the entries":      reseal(version2, cat(body, []byte{0})),
		"a varint with needless 0":      reseal(version2, cat(head, []byte{1, 0x82, 0}, entry[1:])),
		"a varint over 64 bits":         reseal(version2, cat(head, []byte{1}, ones, []byte{1}, entry[1:])),
		"a cut varint":                  reseal(version2, cat(head, []byte{1, 0x80, 0x80, 0x80})),
		"a place of no range":           reseal(version2, cat(head, []byte{1, 0, 0, 2, 0})),
		"more hidden than read":         reseal(version2, cat(head, []byte{1, 2, 0, 0, 2})),
		"a key range without positions": reseal(version2, cat(head, []byte{2, 0, 2, 0, 0, 0}, entry)),
		"key ranges that end and go on": reseal(version2, cat(head, []byte{3, 1, 2, 0, 0, 0, 0, 2, 0, 0, 0}, entry)),
		"key ranges past the end":       reseal(version2, cat(head, []byte{3, 1, 2, 0, 0, 0, 2, 2, 0, 0, 0}, entry)),
	} {
		if _, err := Decode(token); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(golden().Encode())
	f.Add(tile(nil, func(int) Place { return Place{Range: 1} }).Encode())
	f.Add("")
	f.Fuzz(func(t *testing.T, token string) {
		c, err := Decode(token)
		if err == nil && c.Encode() != token && c.encode(version1) != token {
			t.Fatalf("token %q does not round-trip", token)
		}
	})
}

// FuzzEntries computes a valid checksum, so that the fuzzer reaches the entry decoder.
func FuzzEntries(f *testing.F) {
	eight := tile(halves(8), func(i int) Place { return Place{Range: ident.RangeID(i + 1)} })
	for _, c := range []Cursor{golden(), eight} {
		_, body, err := open(c.Encode())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, version := range []byte{version1, version2} {
			token := reseal(version, body)
			c, err := Decode(token)
			if err == nil && c.encode(version) != token {
				t.Fatalf("accepted non-canonical encoding %x of %+v", body, c)
			}
		}
	})
}
