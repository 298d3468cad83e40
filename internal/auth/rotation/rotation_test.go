package rotation

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

func TestRunningNodeKeepsSecretUntilRetired(t *testing.T) {
	for _, tt := range []struct{ before, secret, next, retired, want string }{
		{"a", "a", "", "", "a"},
		{"a", "a", "b", "", "a b"},
		{"a b", "b", "", "", "a b"},
		{"a b", "a", "", "", "a"},
		{"a b", "a", "c", "", "a c"},
		{"a b", "a", "b", "a", "b"},
		{"b", "a", "", "a", "b"},
		{"a", "a", "", "a", ""},
	} {
		got := Accept(bytes.Fields([]byte(tt.before)), Files{[]byte(tt.secret), []byte(tt.next)}, Retired{Fingerprint([]byte(tt.retired))})
		if text := string(bytes.Join(got, []byte(" "))); text != tt.want {
			t.Errorf("%+v: got %q", tt, text)
		}
	}
}

func TestForcedRetirementNeedsLiveNodesAndMajority(t *testing.T) {
	ready := Node{Name: "n1", Alive: true, Report: &quirev1.NodeCredentials{Accepted: []string{"a", "b"}, SecretFile: "a", NextSecretFile: "b"}}
	broken := Node{Name: "n3", Alive: true, Report: &quirev1.NodeCredentials{Accepted: []string{"a", "b"}, NextSecretFile: "b", SecretError: "too short"}}
	for want, nodes := range map[string][]Node{
		"no response from n3": {ready, ready, {Name: "n3", Alive: true}},
		"only 1 of 2 nodes":   {ready, {Name: "n2"}},
		"too short":           {ready, ready, broken},
		"not part of":         {{Alive: true, Report: &quirev1.NodeCredentials{}}},
	} {
		if _, err := (&Survey{Nodes: nodes}).RetireSecrets(true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSwitchWaitsForLiveNodesAndCanBeUndone(t *testing.T) {
	old, _ := tlsconf.NewAuthority()
	next, _ := tlsconf.NewAuthority()
	stable, started := tlsconf.Authorities{Current: old}, tlsconf.Authorities{Current: old, Next: next}
	apply := func(step quirev1.RotationRequest_Step, a, reported tlsconf.Authorities, clients uint32) (tlsconf.Authorities, error) {
		report := &quirev1.NodeCredentials{Authorities: reported.ID(), OldClients: clients}
		return (&AuthorityStep{Step: step}).Apply(a, &Survey{Nodes: []Node{{Name: "n1", Alive: true, Report: report}, {Name: "down"}}})
	}
	if _, err := apply(quirev1.RotationRequest_STEP_SWITCH_CA, started, stable, 0); err == nil {
		t.Error("switched before a live node had the new CA")
	}
	switched, err := apply(quirev1.RotationRequest_STEP_SWITCH_CA, started, started, 0)
	if err != nil || switched.Issuer() != next {
		t.Fatalf("switch: %v", err)
	}
	if got, err := apply(quirev1.RotationRequest_STEP_UNDO_CA, switched, switched, 1); err != nil || got != started {
		t.Errorf("first undo: %s, %v", got.ID(), err)
	}
	if _, err := apply(quirev1.RotationRequest_STEP_UNDO_CA, started, started, 1); err == nil {
		t.Error("dropped the new CA while a client relied on it")
	}
	if got, err := apply(quirev1.RotationRequest_STEP_UNDO_CA, started, started, 0); err != nil || got != stable {
		t.Errorf("second undo: %s, %v", got.ID(), err)
	}
}
