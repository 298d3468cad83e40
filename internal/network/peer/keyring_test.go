package peer

import (
	"testing"
	"testing/synctest"
	"time"
)

var oldSecret, newSecret = []byte("the old secret"), []byte("the new secret")

func withKeyring(cfg *Config) { cfg.Keyring = NewKeyring(oldSecret) }

// setSecrets changes a node's secrets, and waits until that has had its effects.
func (m *member) setSecrets(secrets ...[]byte) {
	m.cfg.Keyring.Set(secrets)
	<-time.After(time.Second)
}

func TestConnectionsSurviveReplacedSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), withKeyring)
		a.setSecrets(oldSecret, newSecret)
		if n := a.Unproven(newSecret); n != 4 {
			t.Errorf("%d connections are unproven before the other node has the secret, want 4", n)
		}
		b.setSecrets(oldSecret, newSecret)
		a.setSecrets(newSecret)
		b.setSecrets(newSecret)
		if n := a.Unproven(newSecret) + b.Unproven(newSecret); n+len(a.downs)+len(b.downs) > 0 {
			t.Errorf("%d connections are unproven, and %d were lost", n, len(a.downs)+len(b.downs))
		}
	})
}

func TestDroppedSecretEndsOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), withKeyring)
		call := func(from, to *member) error {
			_, err := from.Call(t.Context(), to.self.Store, Small, Message{})
			return err
		}
		a.setSecrets(oldSecret, newSecret)
		a.setSecrets(newSecret)
		if call(a, b) == nil || call(b, a) == nil {
			t.Error("a node with only the old secret is still connected")
		}
		b.setSecrets(oldSecret, newSecret) // its first secret is rejected
		if there, back := call(a, b), call(b, a); there != nil || back != nil {
			t.Errorf("with the new secret: %v, %v", there, back)
		}
	})
}
