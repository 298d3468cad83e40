package acl

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/status"
)

var exportKey = BackupKey{1, 2, 3}

// exportEntries returns sorted entries that fill several pages.
func exportEntries(withKey bool) []Entry {
	entries := []Entry{{"authority", []byte("private key")}}
	if withKey {
		entries = append(entries, Entry{BackupKeyEntry, exportKey[:]})
	}
	identity := Identity{Tokens: []Token{{Hash: HashOf("token"), Created: time.Unix(1, 0)}}}
	for range MaxRules {
		identity.Rules = append(identity.Rules, Rule{Read, strings.Repeat("t", 200)})
	}
	for i := range 120 {
		entries = append(entries, Entry{fmt.Sprintf("%s%03d", IdentityEntry, i), identity.Encode()})
	}
	return append(entries, Entry{"later-kind", []byte(`{"v":1}`)})
}

func exportAll(t *testing.T, entries []Entry) *Export {
	t.Helper()
	x := &Export{}
	for after := ""; ; {
		page, next, err := ExportAfter(entries, after, Nonce{byte(len(x.Pages))})
		if err != nil {
			t.Fatal(err)
		}
		x.Pages = append(x.Pages, page)
		if after = next; after == "" {
			break
		}
	}
	if len(x.Pages) != 3 {
		t.Fatalf("got %d pages, want 3", len(x.Pages))
	}
	return x
}

func TestExportRoundTripsWithKey(t *testing.T) {
	entries := exportEntries(true)
	got, err := exportAll(t, entries).Decrypt(&exportKey)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(got, entries, func(a, b Entry) bool { return a.Name == b.Name && bytes.Equal(a.Value, b.Value) }) {
		t.Errorf("the %d decrypted entries differ from the %d exported ones", len(got), len(entries))
	}
}

func TestExportHasNoPlaintextSecrets(t *testing.T) {
	hash := HashOf("token")
	for _, withKey := range []bool{false, true} {
		public := 0
		for _, page := range exportAll(t, exportEntries(withKey)).Pages {
			if withKey != (page.Encrypted != nil) || bytes.Contains(page.Encrypted, []byte("entries")) {
				t.Errorf("key %v: the encrypted part is missing, unexpected or readable", withKey)
			}
			for _, e := range page.Public {
				if public++; !e.hasPrefix(IdentityEntry) || bytes.Contains(e.Value, hex.AppendEncode(nil, hash[:4])) {
					t.Fatalf("key %v: the public entry %s holds a secret", withKey, e.Name)
				}
			}
		}
		if public != 120 {
			t.Errorf("key %v: got %d public entries, want 120", withKey, public)
		}
	}
}

func TestDecryptRejectsWrongKeyAndAlteredPages(t *testing.T) {
	x := exportAll(t, exportEntries(true))
	if _, err := x.Decrypt(&BackupKey{9}); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("wrong key: %v", err)
	}
	p := x.Pages
	flipped, truncated := p[1], p[1]
	flipped.Encrypted = bytes.Clone(flipped.Encrypted)
	flipped.Encrypted[100] ^= 1
	truncated.Encrypted = truncated.Encrypted[:3]
	for name, pages := range map[string][]ExportPage{
		"flipped bit": {p[0], flipped, p[2]}, "truncated page": {p[0], truncated, p[2]},
		"first missing": p[1:], "middle missing": {p[0], p[2]}, "last missing": p[:2], "repeated": slices.Concat(p, p),
	} {
		if _, err := (&Export{pages}).Decrypt(&exportKey); status.CodeOf(err) != status.DataCorrupt {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPublicEntriesCannotSupplyCredentials(t *testing.T) {
	admin := Identity{Roles: []string{RoleAdmin}}
	want := []Entry{{IdentityEntry + "ops", admin.Encode()}}
	admin.Tokens = []Token{{Hash: HashOf("token")}}
	x := Export{Pages: []ExportPage{{Public: []Entry{{"authority", []byte("key")}, {BackupKeyEntry, exportKey[:]}, {want[0].Name, admin.Encode()}}}}}
	got, err := x.Public()
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestBackupKeyRejectsShortInput(t *testing.T) {
	if _, err := DeriveBackupKey("hunter2"); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("short secret: %v", err)
	}
	if _, err := ParseBackupKey(make([]byte, 16)); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("short key: %v", err)
	}
}
