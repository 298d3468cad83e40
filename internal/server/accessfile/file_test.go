package accessfile

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

const exported = header + `tenants:
  acme:
    quota:
      storage: 10GiB
      topics: 1024
    shares:
      - topic: acme/default/orders
        reader: "007"
roles:
  reporting:
    allow:
      - read,write:orders.*
      - read:customers
identities:
  "null":
    tenant: acme
    tenant-admin: true
  shop:
    external: true
    roles:
      - reporting
`

func reformat(t *testing.T, text string) string {
	t.Helper()
	entries, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%v in:\n%s", err, text)
	}
	slices.Reverse(entries)
	out, err := Format(entries)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func TestSpellingsOfFileMeanTheSame(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(exported)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, text := range map[string]string{
		"exported":        exported,
		"CRLF and a BOM":  "\ufeff" + strings.ReplaceAll(exported, "\n", "\r\n"),
		"UTF-16":          string(wide),
		"document marker": "---\n" + exported + "---\n",
		"handwritten": `
identities:
  shop: {External: yes, roles: reporting, tenant: default, allow: }
  null: {tenant_admin: TRUE, tenant: acme}
roles:
  reporting:
    allow: ['read:customers', 'write, read:orders.*', read:customers]
tenants:
  acme:
    shares: {topic: orders, reader: 007}
    quota: {topics: 1024, storage: 10 GiB, read_bytes: 0}
`,
	} {
		if got := reformat(t, text); got != exported {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	token := acl.NewToken([32]byte{})
	for text, want := range map[string]string{
		"# nothing\n":                                     "is empty",
		"users: {}":                                       `line 1: unknown key "users"`,
		"roles:\n\ta: {}":                                 "not valid YAML: line 2",
		"roles: {}\n# caf\xe9":                            "line 2: the text is not UTF-8",
		"roles: {}\n---\nroles: {}":                       "line 2: the file has a second document",
		"roles:\n  a:\n  a:":                              `line 3: roles already has "a" in line 2`,
		"roles:\n  - a":                                   "line 2: roles must consist of",
		"roles:\n  a:\n    allow: [read,write:t]":         `line 3: the rule "read" has no topic`,
		"roles:\n  a:\n    allow:\n    - read: t":         "line 4: a rule has no space",
		"roles:\n  a:\n    allow: [reed:t]":               `line 3: unknown permission "reed"`,
		"tenants:\n  a:\n    quota: {topics: '1,000'}":    "line 3: quota topics must be a whole number",
		"tenants:\n  a:\n    quota: {disk: 1}":            `line 3: unknown quota "disk"`,
		"tenants:\n  a:\n    shares: {topic: t}":          "line 3: a share needs a topic and a reader",
		"tenants: {a: {shares: {topic: b/*, reader: c}}}": "line 1: b/* belongs to tenant b",
		"identities:\n  a:\n    external: maybe":          "line 3: external must be true or false",
		"identities:\n  a:\n    tenant:":                  "line 3: tenant must be a single value",
		"identities:\n  a:\n    allow: " + token:          "line 3: invalid rule",
		"identities:\n  a." + token + ":":                 "line 2: the name contains a token",
	} {
		_, err := Parse([]byte(text))
		if status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), token) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestAliasesAreLimited(t *testing.T) {
	if got := reformat(t, "roles: {a: &same {allow: read:t}, b: *same}"); strings.Count(got, "- read:t") != 2 {
		t.Errorf("got\n%s", got)
	}
	long := "roles: {a: {allow: [&rule '" + strings.Repeat("read,", 20_000) + "read:t'" + strings.Repeat(", *rule", 99) + "]}}"
	for _, text := range []string{long, "roles: &all {a: *all}"} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), "once its aliases are expanded") {
			t.Errorf("%.30s: got %v", text, err)
		}
	}
}
