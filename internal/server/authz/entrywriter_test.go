package authz

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestExportWithMissingReferencesAppliesElsewhere(t *testing.T) {
	g, root := withSampleFile(t)
	ask(t, g, &accessRequest{Action: quirev1.AccessRequest_ACTION_UNSHARE, Topic: "acme/default/orders", Tenant: "beta"})
	ask(t, g, &accessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "writers", Role: true})
	boss := login(t, g, created(t, g, "acme/boss", 0))
	if _, err := boss.Access(t.Context(), &accessRequest{Action: quirev1.AccessRequest_ACTION_SHARE, Topic: "orders", Tenant: "future"}); err != nil {
		t.Fatal(err)
	}
	file, elsewhere := exportFile(t, root), Unrestricted(open(t, newShared()))
	if n := strings.Count(file, "allow-missing: true"); n != 3 {
		t.Errorf("%d entries allow missing references, want 3:\n%s", n, file)
	}
	if changes := apply(t, root, file, &fileRequest{}); changes != "" {
		t.Errorf("the export changes its own cluster: %s", changes)
	}
	apply(t, elsewhere, file, &fileRequest{})
	if got := exportFile(t, elsewhere); got != file {
		t.Errorf("the new cluster exports\n%s\nwant\n%s", got, file)
	}
	if login(t, elsewhere.guard, created(t, elsewhere.guard, "beta/bi", 0)).Principal().CanSee("acme/default/orders") {
		t.Error("a rule without a share grants access")
	}
}

func TestApplyingTakesLinearWork(t *testing.T) {
	allocations := func(n int) uint64 {
		file := "identities:\n"
		for i := range n {
			file += fmt.Sprintf("  app%d: {allow: read:t}\n", i)
		}
		g := open(t, newShared())
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		apply(t, Unrestricted(g), file, &fileRequest{})
		runtime.ReadMemStats(&after)
		return after.Mallocs - before.Mallocs
	}
	if small, large := allocations(25), allocations(250); large > 20*small {
		t.Errorf("25 identities take %d allocations, and 250 take %d", small, large)
	}
}

func TestChangeCostsLittleMoreAmongManyIdentities(t *testing.T) {
	bytesPerChange := func(n int) uint64 {
		s := newShared()
		rule, err := acl.ParseRule("read:t")
		if err != nil {
			t.Fatal(err)
		}
		value := (&acl.Identity{Rules: []acl.Rule{rule}}).Encode()
		for i := range n {
			_, token, _ := s.AccessEntries()
			if err := s.PutAccess(t.Context(), catalog.Access{Name: fmt.Sprint(identityPrefix, "app", i), Value: value}, token); err != nil {
				t.Fatal(err)
			}
		}
		g := open(t, s)
		created(t, g, "first", 0, "read:t") // it also creates the certificate authority
		const changes = 20
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range changes {
			created(t, g, fmt.Sprint("app", i), 0, "read:u")
		}
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / changes
	}
	if small, large := bytesPerChange(500), bytesPerChange(5000); large > 2*small {
		t.Errorf("a change allocates %d bytes among 500 identities, and %d among 5,000", small, large)
	}
}

func TestEntryWriterSeesConcurrentChanges(t *testing.T) {
	g := open(t, newShared())
	w := newEntryWriter(g)
	want := func(names string) {
		t.Helper()
		err := w.update(context.Background(), func(b *aclSnapshot) (catalog.Access, error) {
			got := ""
			for _, i := range b.list(nil) {
				got += i.Name + strings.Join(i.Allow, "") + " "
			}
			if got != names {
				t.Errorf("the draft has %q, want %q", got, names)
			}
			return catalog.Access{}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a", "c", "d", "e"} {
		created(t, g, name, 0, "read:t")
	}
	want("aread:t cread:t dread:t eread:t ")
	created(t, g, "b", 0, "read:t")
	created(t, g, "d", 0, "read:u")
	for _, name := range []string{"a", "e"} {
		ask(t, g, &accessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: name})
	}
	want("bread:t cread:t dread:u ")
}
