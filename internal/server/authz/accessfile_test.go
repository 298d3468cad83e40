package authz

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

type fileRequest = quirev1.AccessFileRequest

const sampleFile = `
identities:
  root: {roles: [admin]}
  beta/bi: {tenant: beta, allow: [read:acme/default/orders]}
  acme/boss: {tenant: acme, tenant-admin: true}
  acme/shop: {tenant: acme, roles: [writers], quota: {connections: 5}}
roles:
  writers: {allow: ['write:*']}
tenants:
  acme: {quota: {connections: 10}, shares: {topic: orders, reader: beta}}
  beta:
  default: {quota: {topics: 9}}
`

// withSampleFile returns a guard to which its administrator, root, has applied sampleFile.
func withSampleFile(t *testing.T) (g *Guard, root *Session) {
	g = open(t, newShared())
	root = login(t, g, ask(t, g, &accessRequest{Action: actionCreate, Name: "root", Roles: []string{"admin"}}).Login)
	apply(t, root, sampleFile, &fileRequest{})
	return g, root
}

// apply applies a file and returns its changes, one per line.
func apply(t *testing.T, s *Session, file string, q *fileRequest) (changes string) {
	t.Helper()
	res, err := s.ApplyAccessFile(t.Context(), q, []byte(file))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range res.Changes {
		changes += strings.Join(append([]string{c.Action, c.Kind, c.Name}, c.Details...), " ") + "\n"
	}
	return changes
}

func exportFile(t *testing.T, s *Session) string {
	t.Helper()
	file, err := s.ExportAccessFile(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

func wantFileError(t *testing.T, s *Session, file string, q *fileRequest, want string) {
	t.Helper()
	before := storedEntries(s.guard)
	_, err := s.ApplyAccessFile(t.Context(), q, []byte(file))
	if err == nil || !strings.Contains(err.Error(), want) || status.CodeOf(err) == status.Internal || !maps.Equal(storedEntries(s.guard), before) {
		t.Errorf("%s\ngot %v, want %q and no change", file, err, want)
	}
}

func TestAccessFileRoundTripsAndKeepsTokens(t *testing.T) {
	g, root := withSampleFile(t)
	token := created(t, g, "acme/shop", 0)
	file := exportFile(t, root)
	if again := apply(t, root, sampleFile, &fileRequest{Prune: true}) + apply(t, root, file, &fileRequest{Prune: true}); again != "" {
		t.Errorf("applying the same configuration changed:\n%s", again)
	}
	other := Unrestricted(open(t, newShared()))
	if apply(t, other, file, &fileRequest{}); exportFile(t, other) != file {
		t.Errorf("another cluster exports\n%s\ninstead of\n%s", exportFile(t, other), file)
	}

	edited := strings.Replace(sampleFile, "roles: [writers], quota: {connections: 5}", "allow: read:t", 1)
	const want = "update identity acme/shop - quota connections=5 - role writers + allow read:t\n"
	if got := apply(t, root, edited, &fileRequest{DryRun: true}); got != want || exportFile(t, root) != file {
		t.Errorf("dry run: got %s and the entries\n%s", got, exportFile(t, root))
	}
	if got := apply(t, root, edited, &fileRequest{}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if ok, why := login(t, g, token).Principal().Explain(acl.Read, "t"); !ok {
		t.Errorf("the old token has not gained the rule: %s", why)
	}
}

func TestAccessFileDeletesOnlyOnRequest(t *testing.T) {
	_, root := withSampleFile(t)
	const onlyRoot = "identities: {root: {roles: admin}}"
	if res, err := root.ApplyAccessFile(t.Context(), &fileRequest{}, []byte(onlyRoot)); err != nil || len(res.Changes) != 0 || len(res.Unlisted) != 7 {
		t.Fatalf("got %v, %v", res, err)
	}
	wantFileError(t, root, onlyRoot, &fileRequest{Prune: true, Plan: "another"}, "changed since the dry run")
	apply(t, root, onlyRoot, &fileRequest{Prune: true})
	if file := exportFile(t, root); !strings.HasSuffix(file, "tenants: {}\nroles: {}\nidentities:\n  root:\n    roles:\n      - admin\n") {
		t.Errorf("after pruning:\n%s", file)
	}
}

func TestInvalidAccessFileChangesNothing(t *testing.T) {
	_, root := withSampleFile(t)
	const valid = "tenants: {new: }\nidentities:\n  first: {allow: read:t}\n  "
	for file, want := range map[string]string{
		valid + "x: {roles: nosuch}":                    `line 4: identity x: role "nosuch" not found`,
		valid + "x: {tenant: nosuch, allow: read:t}":    `line 4: identity x: tenant "nosuch" not found`,
		valid + "x: {}":                                 "line 4: identity x: it has no permissions",
		valid + "x: {tenant: new, roles: admin}":        "span all tenants",
		valid + "x: {allow: read:beta/default/t}":       "outside tenant default",
		valid + "acme/shop: {allow: read:t}":            "already belongs to tenant acme",
		valid + "root: {allow: read:t}":                 "your own access",
		"roles: {admin: {allow: read:t}}":               "cannot be redefined",
		"tenants: {a: {shares: {topic: t, reader: b}}}": `tenant "b" not found`,
	} {
		wantFileError(t, root, file, &fileRequest{}, want)
	}
	for removed, want := range map[string]string{
		"  root: {roles: [admin]}\n":        "cannot delete identity root",
		"  writers: {allow: ['write:*']}\n": "cannot delete role writers, which the file does not list: identity acme/shop still has it",
		"  beta:\n":                         "cannot delete tenant beta",
	} {
		wantFileError(t, root, strings.Replace(sampleFile, removed, "", 1), &fileRequest{Prune: true}, want)
	}
	wantFileError(t, root, "identities: {root: {roles: admin}}\ntenants: {acme: {shares: {topic: orders, reader: beta}}}",
		&fileRequest{Prune: true}, "line 2: tenant acme: it shares topics with tenant beta")
}

func TestAccessFileKeepsLastAdministrator(t *testing.T) {
	g, _ := withSampleFile(t)
	temporary := login(t, g, ask(t, g, &accessRequest{Action: actionCreate, Name: "temp", Roles: []string{"admin"}, ExpiresS: 3600}).Login)
	// A new administrator does not count, because it has no token.
	wantFileError(t, temporary, "identities: {next: {roles: admin}, root: {roles: monitor}}", &fileRequest{}, "last administrator")
	wantFileError(t, temporary, "identities: {temp: {roles: admin}}", &fileRequest{Prune: true}, "last administrator")

	created(t, g, "next", 0, "read:t")
	apply(t, temporary, "identities: {root: {roles: monitor}, next: {roles: admin}}", &fileRequest{})
}

func TestTenantAdminCannotEscalateWithAccessFile(t *testing.T) {
	g, root := withSampleFile(t)
	created(t, g, "acme/shop", 0)
	boss := login(t, g, created(t, g, "acme/boss", time.Hour))
	own := exportFile(t, boss)
	if strings.Contains(own, "root") || strings.Contains(own, "beta/bi") || !strings.Contains(own, "roles: {}") {
		t.Errorf("a tenant's administrator exports\n%s", own)
	}
	before := exportFile(t, root)
	if changes := apply(t, boss, own, &fileRequest{Prune: true}); changes != "" || exportFile(t, root) != before {
		t.Errorf("applying its own export changed:\n%s", changes)
	}
	for file, want := range map[string]string{
		"identities: {acme/x: {tenant: acme, roles: admin}}":                            "requires the admin role",
		"identities: {acme/x: {tenant: acme, roles: writers}}":                          "requires the admin role",
		"identities: {acme/x: {allow: read:t}}":                                         "can only create identities of tenant acme",
		"identities: {root: {roles: admin}}":                                            "can only create identities of tenant acme",
		"identities: {root: {tenant: acme, allow: read:t}}":                             "must start with acme/",
		"identities: {acme/x: {tenant: acme, external: true, allow: read:t}}":           "external identity requires the admin role",
		"identities: {acme/x: {tenant: acme, allow: read:beta/default/t}}":              "outside tenant acme",
		"identities: {acme/x: {tenant: acme, allow: read:t, quota: {connections: 11}}}": "exceeds the limit",
		"identities: {acme/shop: {tenant: acme, tenant-admin: true}}":                   "valid for longer",
		"identities: {acme/boss: {tenant: acme, allow: read:t}}":                        "your own access",
		"roles: {writers: {allow: ['write:*']}}":                                        "the admin role is required",
		"tenants: {acme: {quota: {connections: 11}}}":                                   "requires the admin role",
		"tenants: {beta: }":   "administers only tenant acme",
		"tenants: {nosuch: }": "administers only tenant acme",
	} {
		wantFileError(t, boss, file, &fileRequest{}, want)
	}
	apply(t, boss, "identities: {acme/boss: {tenant: acme, tenant-admin: true}, acme/x: {tenant: acme, allow: read:t}}", &fileRequest{Prune: true})
	if after := exportFile(t, root); strings.Contains(after, "acme/shop") || !strings.Contains(after, "acme/x") || !strings.Contains(after, "beta/bi") {
		t.Errorf("after a tenant's administrator has pruned:\n%s", after)
	}
}

func TestTenantFromAccessFileInheritsNoShare(t *testing.T) {
	g, root := withSampleFile(t)
	boss := login(t, g, created(t, g, "acme/boss", 0))
	askAs(t, g, boss.Principal(), &accessRequest{Action: actionShare, Topic: "secret", Tenant: "later"})
	const want = "update tenant acme - share acme/default/secret with later\ncreate tenant later\n"
	if got := apply(t, root, "tenants: {later: }", &fileRequest{}); got != want || strings.Contains(exportFile(t, root), "secret") {
		t.Errorf("got %s and the entries\n%s", got, exportFile(t, root))
	}
}

func TestAccessFileNeedsCredentialsThatStayValid(t *testing.T) {
	g, root := withSampleFile(t)
	created(t, g, "root", 0)
	ask(t, g, &accessRequest{Action: actionCreate, Name: "root", External: true})
	external, err := g.Login(tlsconf.Credentials{Names: []string{"root"}})
	if err != nil {
		t.Fatal(err)
	}
	defer external.Close()
	wantFileError(t, external, "identities: {root: {roles: admin}}", &fileRequest{}, "your own access")

	ask(t, g, &accessRequest{Action: actionRevoke, Name: "root", Token: root.token.ID()})
	wantFileError(t, root, "tenants: {new: }", &fileRequest{}, "no longer valid")
}
