package acl

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/status"
)

func rules(t testing.TB, texts ...string) (list []Rule) {
	t.Helper()
	for _, text := range texts {
		r, err := ParseRule(text)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, r)
	}
	return list
}

func TestAccessIsDeniedByDefault(t *testing.T) {
	reports := &Identity{Rules: rules(t, "read:invoices")}
	role := func(name string) *Identity {
		return map[string]*Identity{"reports": reports}[name]
	}
	shop := (&Identity{Rules: rules(t, "read,write:orders.*", "share:mails", "manage:orders.tmp"), Roles: []string{"reports", "gone"}}).Principal("shop", role)
	for _, tt := range []struct {
		right Rights
		topic string
		want  bool
		knows bool
	}{
		{Read, "orders.eu", true, true},
		{Write, "orders.eu", true, true},
		{Read | Write, "orders.eu", true, true},
		{Share, "orders.eu", false, true},
		{Manage, "orders.eu", false, true},
		{Manage, "orders.tmp", true, true},
		{Read | Manage, "orders.tmp", true, true}, // granted by two rules together
		{Read, "orders", false, false},
		{Read, "orders.", true, true},
		{Share, "mails", true, true},
		{Read, "mails", true, true}, // Share implies Read
		{Write, "mails", false, true},
		{Read, "mails2", false, false},
		{Read, "invoices", true, true},
		{Write, "invoices", false, true},
		{Read, "", false, false},
	} {
		if got := shop.Allows(tt.right, tt.topic); got != tt.want {
			t.Errorf("%v on %q: %v, want %v", tt.right, tt.topic, got, tt.want)
		}
		if got := shop.CanSee(tt.topic); got != tt.knows {
			t.Errorf("CanSee(%q) = %v, want %v", tt.topic, got, tt.knows)
		}
		if allowed, why := shop.Explain(tt.right, tt.topic); allowed && !tt.want || why == "" {
			t.Errorf("Explain(%v, %q) = %v, %s", tt.right, tt.topic, allowed, why)
		}
	}
	everything := (&Identity{Rules: rules(t, "read,write,share,manage:*")}).Principal("all", role)
	if !everything.Allows(Any, "orders") || everything.CanSee("_quire.groups") {
		t.Error("* must match all user topics and no internal topic")
	}
	if admin := (&Identity{Roles: []string{RoleAdmin}}).Principal("root", role); !admin.Admin || !admin.Allows(Any, "orders") {
		t.Error("admin role lacks full permissions")
	}
	if nobody := (&Identity{}).Principal("nobody", role); nobody.Admin || nobody.Monitor || nobody.CanSee("orders") {
		t.Error("identity without rules has permissions")
	}
}

func TestInvalidRulesAreRejected(t *testing.T) {
	for _, text := range []string{
		"", ":", "read", "read:", ":orders", "reads:orders", "read,:orders", "read:or*ders", "read:*orders", "read:a/b", "read:a/b*", "read:*/b/c", "read:a//c", "read:a/b/c/d", "read:ord ers",
		"read:" + strings.Repeat("x", 251), "READ:orders",
	} {
		if r, err := ParseRule(text); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("ParseRule(%q) = %v, %v, want invalid_argument", text, r, err)
		}
	}
	for _, name := range []string{"", "a b", "a\n", "ü", strings.Repeat("x", 201)} {
		if CheckName(name) == nil {
			t.Errorf("CheckName(%q) succeeded, want an error", name)
		}
	}
}

func TestTokenIsValidUntilExpiry(t *testing.T) {
	token := NewToken([32]byte{1, 2, 3})
	other := NewToken([32]byte{1, 2, 4})
	now := time.Unix(1_800_000_000, 0)
	i := &Identity{Tokens: []Token{{Hash: HashOf(other)}, {Hash: HashOf(token), Expires: now}}}
	name, got, err := ParseCredential(Credential("shop.eu", token))
	if err != nil || name != "shop.eu" || got != token {
		t.Fatalf("%q %q %v", name, got, err)
	}
	if _, ok := i.Valid(HashOf(token), now.Add(-1)); !ok {
		t.Error("valid token was rejected")
	}
	if _, ok := i.Valid(HashOf(token), now); ok {
		t.Error("expired token was accepted")
	}
	if _, ok := i.Valid(HashOf(NewToken([32]byte{9})), now.Add(-1)); ok {
		t.Error("unknown token was accepted")
	}
}

// A truncated or mistyped token gets a different error than an unknown one.
func TestDamagedTokenIsReportedAsDamaged(t *testing.T) {
	whole := Credential("shop", NewToken([32]byte{7}))
	for cut := range len(whole) {
		if _, _, err := ParseCredential(whole[:cut]); status.CodeOf(err) != status.LoginNeeded || err == ErrLogin {
			t.Fatalf("truncated to %d bytes: got %v, want login_needed", cut, err)
		}
	}
	for _, text := range []string{whole + "a", strings.ToUpper(whole), strings.Replace(whole, "a", "b", 1), strings.Repeat("x.", 5000)} {
		if _, _, err := ParseCredential(text); status.CodeOf(err) != status.LoginNeeded {
			t.Errorf("%.100q: %v", text, err)
		}
	}
}

func FuzzParseCredential(f *testing.F) {
	f.Add(Credential("shop", NewToken([32]byte{7})))
	f.Add("a.quire_")
	f.Fuzz(func(t *testing.T, text string) {
		name, token, err := ParseCredential(text)
		if err == nil && Credential(name, token) != text {
			t.Errorf("ParseCredential(%q) = %q, %q, which does not round-trip", text, name, token)
		}
	})
}

func TestIdentityEncodingRoundTrips(t *testing.T) {
	i := &Identity{
		Rules: rules(t, "read,write:orders.*", "manage:x"), Roles: []string{RoleAdmin, "r"},
		Tokens: []Token{{Hash: HashOf("a"), Created: time.Unix(1, 0)}, {Hash: HashOf("b"), Created: time.Unix(2, 0), Expires: time.Unix(3, 0), Used: time.Unix(4, 0)}},
	}
	const golden = `{"v":1,"allow":["read,write:orders.*","manage:x"],"roles":["admin","r"],"tokens":[` +
		`{"sha256":"ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb","created":1},` +
		`{"sha256":"3e23e8160039594a33894f6564e1b1348bbd7a0088d42c4acb73eeaed59c009d","created":2,"expires":3,"used":4}]}`
	if got := string(i.Encode()); got != golden {
		t.Errorf("Encode() = %s, want the golden encoding", got)
	}
	back, err := Decode([]byte(golden))
	if err != nil || cmp.Diff(i, back) != "" {
		t.Errorf("%v %s", err, cmp.Diff(i, back))
	}
	for _, bad := range []string{"", "{}", `{"v":99}`, `{"v":1,"more":1}`, `{"v":1,"allow":["x"]}`, `{"v":1,"tokens":[{"sha256":"ab"}]}`} {
		if i, err := Decode([]byte(bad)); err == nil {
			t.Errorf("Decode(%s) = %+v, want an error", bad, i)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"v":1,"allow":["read:orders.*"],"roles":["r"],"tokens":[{"sha256":"00","created":1}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if i, err := Decode(b); err == nil {
			if _, err := Decode(i.Encode()); err != nil {
				t.Errorf("%q decodes, but its re-encoding does not: %v", b, err)
			}
		}
	})
}

// tenRules returns a principal for which only the last rule matches.
func tenRules(t testing.TB, n int) *Principal {
	var texts []string
	for i := range 9 {
		texts = append(texts, fmt.Sprintf("read:orders.%d.%d.*", n, i))
	}
	return (&Identity{Rules: rules(t, append(texts, "write:orders.eu.*")...)}).Principal("shop", nil)
}

func TestPermissionCheckDoesNotAllocate(t *testing.T) {
	who := tenRules(t, 1)
	if n := testing.AllocsPerRun(100, func() {
		if !who.Allows(Write, "orders.eu.1") {
			t.Error("refused")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAllows(b *testing.B) {
	for _, identities := range []int{1, 10_000} {
		all := make([]*Principal, identities)
		for i := range all {
			all[i] = tenRules(b, i)
		}
		b.Run(fmt.Sprintf("identities=%d", identities), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if !all[i%identities].Allows(Write, "orders.eu.1") {
					b.Fatal("refused")
				}
			}
		})
	}
}
